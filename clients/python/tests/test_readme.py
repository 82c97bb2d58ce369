"""The examples of the README, in their order. The comment behind a print says what it prints."""

import contextlib
import importlib.metadata
import importlib.resources
import io
import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

from bosingak import Client
from support import PATIENCE, in_state

REPOSITORY = Path(__file__).resolve().parents[3]


def examples(page: str) -> list[str]:
    return re.findall(r"```python\n(.*?)```", (REPOSITORY / page).read_text(encoding="utf-8"), re.DOTALL)


# test_applications.py runs the files of the Django project.
EXAMPLES = [one for one in examples("clients/python/README.md") if not one.startswith("# shop/")]


class Readme(unittest.TestCase):
    def test_the_wheel_is_typed_and_brings_one_library(self):
        needed = [one for one in importlib.metadata.requires("bosingak") if "extra ==" not in one]
        self.assertEqual([re.match(r"\w+", one)[0] for one in needed], ["urllib3"])
        self.assertTrue((importlib.resources.files("bosingak") / "py.typed").is_file())

    def test_examples(self):
        self.assertGreaterEqual(len(EXAMPLES), 7)
        names = {}
        for example in EXAMPLES:
            if example.startswith("# worker.py"):
                printed = self.run_worker(example, "welcome-42")
            else:
                with contextlib.redirect_stdout(io.StringIO()) as output:
                    exec(example, names)
                printed = output.getvalue()
            self.assertEqual(printed.splitlines(), re.findall(r"print\(.*\)  # (.*)", example), example)

    def test_the_worker_of_the_front_page(self) -> None:
        Client().schedule("mail", id="welcome-1", after=0, payload="kim@example.com")
        self.assertIn("mail to kim@example.com\n", self.run_worker(examples("README.md")[0], "welcome-1"))

    def test_the_examples_of_the_workflows_guide_are_one_program(self) -> None:
        program = "\n".join(examples("docs/guides/workflows.md"))
        variables = os.environ | {"BOSINGAK_NAMESPACE": "workflows-guide"}
        printed = subprocess.check_output([sys.executable, "-c", program], env=variables, text=True, timeout=PATIENCE)
        self.assertEqual(printed.splitlines(), re.findall(r"print\(.*\)  # (.*)", program))

    def run_worker(self, example: str, trigger_id: str) -> str:
        with subprocess.Popen([sys.executable, "-c", example], stdout=subprocess.PIPE, text=True) as process:
            try:
                in_state(Client(), trigger_id, "completed")
            finally:
                process.terminate()
            printed, _ = process.communicate(timeout=PATIENCE)
        self.assertEqual(process.returncode, 0)
        return printed
