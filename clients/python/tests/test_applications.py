"""The package inside pytest and Django, with the examples of the manual. Each test starts its own nodes."""

import os
import shutil
import subprocess
import sysconfig
import tempfile
import unittest
from pathlib import Path

from test_readme import examples


class Applications(unittest.TestCase):
    def test_a_project_passes_its_own_tests(self) -> None:
        project = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(Path(__file__).parent / "project", project, dirs_exist_ok=True)
        (project / "test_guide.py").write_text(examples("docs/guides/testing.md")[0])
        (project / "grpc_guide.py").write_text(examples("docs/guides/grpc.md")[0])
        for example in examples("clients/python/README.md") + examples("docs/guides/database-transactions.md"):
            if example.startswith("# shop/"):
                file = project / example.split()[1]
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(example)
        # The environment of the tools has pytest, Django and gRPC, and this one has the installed wheel.
        command = [Path(os.environ["BOSINGAK_PYTHON"], "bin/python"), "-m", "pytest", "--quiet"]
        variables = {"PYTHONPATH": sysconfig.get_path("purelib"), "BOSINGAKD": os.environ["BOSINGAKD"]}
        subprocess.run(command, cwd=project, env=variables, check=True)
