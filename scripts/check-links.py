#!/usr/bin/env python3
"""Finds dead links in the repository, and exits with 1 if there are any. `./dev lint` runs it.

It checks relative links and their anchors in Markdown files, and the paths of manual pages that any file names.
It follows no link to another site.
"""

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

REPOSITORY = Path(__file__).resolve().parent.parent

FENCED_CODE = re.compile(r"^[ \t]*(`{3,}|~{3,}).*?^[ \t]*\1[ \t]*$", re.MULTILINE | re.DOTALL)
INLINE_CODE = re.compile(r"(`+)[^`].*?\1")
# [text](target), [label]: target, and the attributes of HTML.
LINK = re.compile(
    r"\]\(<?([^()<>\s]+)[^()]*\)|^ {0,3}\[[^\]^]+\]:[ \t]+(\S+)|\b(?:src|href)=\"([^\"]+)\"", re.MULTILINE
)
EXTERNAL = re.compile(r"[a-z][a-z0-9+.-]*:|//")
HEADING = re.compile(r"^#{1,6}[ \t]+(.+?)[ \t]*$", re.MULTILINE)
HTML_ANCHOR = re.compile(r"<a (?:id|name)=\"([^\"]+)\"")
# The first alternative skips URLs, which may name the manual of another project.
PAGE_PATH = re.compile(r"https?://\S+|(?<![\w-])(docs/[\w./-]+\.md(?:#[\w-]+)?)")


def blank(pattern: re.Pattern[str], text: str) -> str:
    """Removes the matches of a pattern, and keeps the line numbers."""
    return pattern.sub(lambda match: "\n" * match[0].count("\n"), text)


@cache
def anchors(page: Path) -> set[str]:
    """Returns the anchors of a Markdown file, by the rules of GitHub."""
    text = blank(FENCED_CODE, page.read_text("utf-8"))
    found = set(HTML_ANCHOR.findall(text))
    seen: Counter[str] = Counter()
    for heading in HEADING.findall(text):
        words = re.sub(r"\]\([^()]*\)", "", heading).lower()
        anchor = re.sub(r"[^\w -]", "", words).replace(" ", "-")
        found.add(f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor)
        seen[anchor] += 1
    return found


def problem(file: Path, folder: Path, target: str) -> str | None:
    """Returns what is wrong with a link in `file`, whose path starts from `folder`."""
    path, _, anchor = unquote(target).partition("#")
    page = (folder / path).resolve() if path else file
    if not page.exists():
        return "no such file"
    if anchor and page.suffix == ".md" and anchor not in anchors(page):
        return "no such heading"
    return None


def targets(file: Path, text: str) -> Iterator[tuple[int, Path, str]]:
    """Yields the line number, base folder and target of each link."""

    def line(match: re.Match[str]) -> int:
        return match.string.count("\n", 0, match.start()) + 1

    for match in PAGE_PATH.finditer(text):
        if match[1]:
            yield line(match), REPOSITORY, match[1]
    if file.suffix == ".md":
        for match in LINK.finditer(blank(INLINE_CODE, blank(FENCED_CODE, text))):
            target = match[1] or match[2] or match[3]
            if not EXTERNAL.match(target):
                yield line(match), file.parent, target


def dead_links() -> Iterator[str]:
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=REPOSITORY, encoding="utf-8").split("\0"):
        file = REPOSITORY / name
        # Golden files are never edited, so they may name a page that has moved.
        if not file.is_file() or "golden" in Path(name).parent.parts:
            continue
        try:
            text = file.read_text("utf-8")
        except UnicodeDecodeError:
            continue
        for line, folder, target in targets(file, text):
            if reason := problem(file, folder, target):
                yield f"{name}:{line}: {target}: {reason}"


def main() -> int:
    dead = list(dict.fromkeys(dead_links()))
    for link in dead:
        print(link, file=sys.stderr)
    return 1 if dead else 0


if __name__ == "__main__":
    sys.exit(main())
