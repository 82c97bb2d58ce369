"""The folder of reports. Each run leaves its log, and either NAME.ROUND.json or NAME.ROUND.failed."""

import json
from itertools import count
from pathlib import Path

from rows import Report, Reports


class Folder:
    """Keeps the reports of earlier calls, so that the rows of one table can be measured in parts."""

    def __init__(self, path: Path) -> None:
        path.mkdir(parents=True, exist_ok=True)
        self.path = path

    def next_round(self, name: str) -> str:
        """Returns the first NAME.ROUND that has no result."""
        stems = (f"{name}.{number}" for number in count(1))
        return next(it for it in stems if not any((self.path / f"{it}.{end}").exists() for end in ("json", "failed")))

    def log(self, stem: str) -> Path:
        return self.path / f"{stem}.txt"

    def keep(self, stem: str, report: Report) -> None:
        (self.path / f"{stem}.json").write_text(json.dumps(report, indent=2) + "\n")

    def keep_failure(self, stem: str, reason: str) -> None:
        (self.path / f"{stem}.failed").write_text(reason + "\n")

    def reports(self) -> Reports:
        found: Reports = {}
        for file in sorted(self.path.glob("*.[0-9]*.json")):
            try:
                found.setdefault(file.name.partition(".")[0], []).append(json.loads(file.read_text()))
            except ValueError as error:
                raise RuntimeError(f"{file} is not a report, so delete it: {error}") from None
        return found

    def problems(self) -> list[str]:
        return [f"{file.stem}: {file.read_text().strip()}" for file in sorted(self.path.glob("*.failed"))]
