"""Checks that the package has the names and signatures of the last release, but for the breaks in the changelog.

It needs no cluster. To record a release, run this file with that release installed, and replace the file in `released`
with the output.
"""

import dataclasses
import inspect
import re
import socket
import subprocess
import typing
import unittest
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from inspect import Parameter, Signature
from pathlib import Path

import bosingak
import bosingak.otel
import bosingak.testing

# A name or a statement about one, such as `Retry extends Exception`, and the signature if it can be called.
Entry = tuple[str, Signature | None]
# The name of what has changed, and how it has changed.
Break = tuple[str, str]

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
PROTOCOLS = ("__enter__", "__exit__", "__aenter__", "__aexit__")
TESTS = Path(__file__).resolve().parent


class Released(unittest.TestCase):
    def test_the_changelog_lists_each_break(self) -> None:
        (file,) = (TESTS / "released").glob("*.txt")
        released = dict(map(parse, file.read_text().splitlines()))
        lines = "".join(f"{name}\t{reason}\n" for name, reason in api_breaks(released, dict(public_api())))
        command = [TESTS.parents[2] / "scripts/check-breaks", "Python", file.stem]
        result = subprocess.run(command, input=lines, capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, 0, "\n" + result.stderr)

    def test_a_break_is_named_after_the_outermost_thing_that_has_changed(self) -> None:
        old = dict(map(parse, ["A(a)", "A extends B", "await A.f()", "AB(a, b)", "await AB.f()", "AB.g()"]))
        new = dict(map(parse, ["AB(a)", "AB.f()", "AB.g"]))
        self.assertEqual([name for name, _ in api_breaks(old, new)], ["A", "AB(b)", "AB.f", "AB.g"])

    def test_only_compatible_changes_of_a_signature_are_accepted(self) -> None:
        old = signature_from("(a, b=1, *, c=2)")
        for new, expected in [
            ("(a, b=1, *, c=2)", []),
            ("(a=0, b=1, d=3, c=2, *, e=4, **more)", []),
            ("(a, b=1)", ["c is gone"]),
            ("(a, d=3, b=1, *, c=2)", ["b has moved"]),
            ("(a, *, b=1, c=2)", ["b has moved"]),
            ("(a, /, b=1, *, c=2)", ["a is no longer a keyword"]),
            ("(a, b=5, *, c)", ["b has another default", "c is now required"]),
            ("(a, b=1, *, c=2, d)", ["d is new and has no default"]),
        ]:
            self.assertEqual(list(map(" ".join, breaks(old, signature_from(new)))), expected, new)
        self.assertEqual(list(breaks(signature_from("(*args)"), signature_from("(a=1)"))), [("*args", "is gone")])


def api_breaks(released: dict[str, Signature | None], present: dict[str, Signature | None]) -> Iterator[Break]:
    """Yields the breaks of an API. A class that is gone is one break, and a parameter is named like `f(a)`."""
    gone = released.keys() - present.keys()
    prefixes = tuple(name + separator for name in gone for separator in ". ")
    for entry, old in released.items():
        name = entry.removeprefix("await ").removeprefix("async for ")
        if entry in gone:
            if not name.startswith(prefixes):
                yield name, f"`{entry}` is gone"
        elif old is None:
            continue
        elif (new := present[entry]) is None:
            yield name, "can no longer be called"
        else:
            yield from ((f"{name}({parameter})", reason) for parameter, reason in breaks(old, new))


def breaks(old: Signature, new: Signature) -> Iterator[Break]:
    """Yields the parameters for which a call that fits `old` could fail or behave differently with `new`."""
    for position, (name, was) in enumerate(old.parameters.items()):
        now = new.parameters.get(name)
        if was.kind in VARIADIC:
            if all(one.kind != was.kind for one in new.parameters.values()):
                yield str(was), "is gone"
        elif now is None or now.kind in VARIADIC:
            yield name, "is gone"
        elif was.kind in POSITIONAL and (now.kind not in POSITIONAL or list(new.parameters).index(name) != position):
            yield name, "has moved"
        elif now.kind == Parameter.POSITIONAL_ONLY != was.kind:
            yield name, "is no longer a keyword"
        elif was.default is not Parameter.empty and now.default is Parameter.empty:
            yield name, "is now required"
        elif was.default not in (Parameter.empty, ..., now.default):
            yield name, "has another default"
    for name, now in new.parameters.items():
        if name not in old.parameters and now.default is Parameter.empty and now.kind not in VARIADIC:
            yield name, "is new and has no default"


def parse(line: str) -> Entry:
    name, parenthesis, rest = line.partition("(")
    return name, signature_from(parenthesis + rest) if parenthesis else None


def signature_from(text: str) -> Signature:
    return inspect.signature(eval(f"lambda {text[1:-1]}: None"))


def public_api() -> Iterator[Entry]:
    # Only an instance shows the attributes that its constructor sets. A client connects at its first call.
    with socket.create_server(("127.0.0.1", 0)) as unused, ExitStack() as cleanup:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        clients = [bosingak.Client(address), bosingak.AsyncClient(address)]
        node = bosingak.testing.DevNode(address, cleanup)
    instances = [*clients, node, bosingak.BosingakError(""), bosingak.Retry(), bosingak.Snooze(after=1)]
    exports = {name: getattr(bosingak, name) for name in bosingak.__all__}
    exports |= {f"otel.{name}": getattr(bosingak.otel, name) for name in bosingak.otel.__all__}
    exports |= {f"testing.{name}": getattr(bosingak.testing, name) for name in bosingak.testing.__all__}
    for name, value in exports.items():
        if typing.get_origin(value) is typing.Literal:
            yield from ((f"{name} includes {one!r}", None) for one in typing.get_args(value))
        elif typing.is_typeddict(value):
            yield name, Signature(keys_of(value))
        elif inspect.isclass(value):
            yield from describe_class(name, value)
            yield from members(name, next((one for one in instances if type(one) is value), value))
        else:
            yield name, signature_of(value) if callable(value) else None


def describe_class(name: str, cls: type) -> Iterator[Entry]:
    try:
        yield name, signature_of(cls)
    except ValueError:
        # The constructor of a built-in exception has no signature.
        yield name, signature_from("(*args)")
    for base in cls.__mro__[1:]:
        if base.__name__ in bosingak.__all__ or (base.__module__ == "builtins" and base not in (object, BaseException)):
            yield f"{name} extends {base.__name__}", None
    if issubclass(cls, tuple):
        yield f"{name} unpacks to {len(inspect.signature(cls).parameters)} values", None


def members(path: str, owner: object) -> Iterator[Entry]:
    """Yields the public members of a class or an instance, and those of groups of calls such as `Client.series`."""
    cls = owner if isinstance(owner, type) else type(owner)
    names = set(dir(owner)) - {name for base in cls.__mro__ if base.__module__ == "builtins" for name in dir(base)}
    if dataclasses.is_dataclass(cls):
        names |= {field.name for field in dataclasses.fields(cls)}
    for name in sorted(name for name in names if not name.startswith("_") or name in PROTOCOLS):
        value = getattr(owner, name, None)
        if inspect.iscoroutinefunction(value):
            yield f"await {path}.{name}", signature_of(value)
        elif inspect.isasyncgenfunction(value):
            yield f"async for {path}.{name}", signature_of(value)
        elif inspect.isroutine(value) and callable(value):
            yield f"{path}.{name}", signature_of(value)
        elif type(value).__module__.startswith("bosingak.") and type(value).__name__ not in bosingak.__all__:
            yield from members(f"{path}.{name}", value)
        else:
            yield f"{path}.{name}", None


def signature_of(function: Callable[..., object]) -> Signature:
    """Returns the public parameters without their types. The keys of an unpacked TypedDict count as parameters."""
    parameters = []
    for one in inspect.signature(function, eval_str=True).parameters.values():
        if one.kind == Parameter.VAR_KEYWORD and typing.get_origin(one.annotation) is typing.Unpack:
            parameters += keys_of(typing.get_args(one.annotation)[0])
        elif one.name != "self" and (one.kind in VARIADIC or not one.name.startswith("_")):
            parameters.append(one.replace(annotation=Parameter.empty))
    return Signature(parameters)


def keys_of(dictionary: typing.Any) -> list[Parameter]:
    return [
        Parameter(key, Parameter.KEYWORD_ONLY, default=Parameter.empty if key in dictionary.__required_keys__ else ...)
        for key in dictionary.__annotations__
    ]


if __name__ == "__main__":
    for entry, signature in public_api():
        # Three dots mark an optional parameter whose default is not a constant.
        print(entry + re.sub(r"=(Ellipsis|<[^>]+>)", "=...", str(signature or "")))
