"""The fixture that pytest finds through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import DevNode, start_node


@pytest.fixture
def bosingak_node() -> Iterator[DevNode]:
    """An empty Bosingak node with a virtual clock, for one test."""
    with start_node() as node:
        yield node
