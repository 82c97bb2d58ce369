"""Resolves the cluster's addresses and the caller's credentials from arguments, an access file or the environment."""

import codecs
import os
import re
import ssl
import tempfile
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from ._errors import ConfigurationError
from ._models import Json

FilePath = str | os.PathLike[str]

_TEXT_FIELDS = ("api_key", "ca", "certificate", "private_key")


@dataclass(frozen=True)
class Access:
    """Validated settings. With `tls`, all addresses use https; without it, none does.

    `is_explicit` is false if the caller has passed neither addresses nor an access file.
    """

    addresses: list[str]
    tls: ssl.SSLContext | None
    api_key: str | None = field(repr=False)
    is_explicit: bool


def resolve(
    addresses: str | Sequence[str] | None, path: FilePath | None, api_key: str | None, tls: ssl.SSLContext | None
) -> Access:
    """Merges the settings. Arguments override the file. The environment is used only without `addresses` and `path`."""
    is_explicit = addresses is not None or path is not None
    if not is_explicit:
        # This keeps a key that is meant for one cluster from being sent to another.
        addresses, path = os.environ.get("BOSINGAK_ADDRESS") or None, os.environ.get("BOSINGAK_ACCESS") or None
        if api_key is None and (key_file := os.environ.get("BOSINGAK_API_KEY_FILE")):
            api_key = _text(key_file)
    file = {} if path is None else _read(path)
    if addresses is None:
        addresses = file.get("addresses", "127.0.0.1:7300")
    listed = addresses if isinstance(addresses, str) else ",".join(addresses)
    names = [name.strip() for name in listed.split(",") if name.strip()]
    if not names:
        raise ConfigurationError('addresses: expected at least one, such as "http://127.0.0.1:7300"')
    is_secure = any(name.startswith("https://") for name in [*names, *file.get("addresses", [])])
    if tls is None and (is_secure or "ca" in file or "certificate" in file):
        tls = _context(file, path)
    api_key = file.get("api_key") if api_key is None else api_key.strip()
    if api_key is not None and not re.fullmatch("[!-~]+", api_key):
        raise ConfigurationError("api_key: expected ID.SECRET, in printable ASCII without spaces")
    return Access([_address(name, "https" if tls else "http") for name in names], tls, api_key, is_explicit)


def _address(name: str, scheme: str) -> str:
    try:
        url = urlsplit(name if "://" in name else f"{scheme}://{name}")
        has_port = url.port is not None or "://" in name
        if url.scheme == scheme and url.hostname and has_port and url.path in ("", "/") and "@" not in name:
            return f"{scheme}://{url.netloc}"
    except ValueError:
        pass
    shown = name.rpartition("@")[2]
    raise ConfigurationError(f"addresses: expected {scheme}://HOST:PORT (nodes listen on 7300), got {shown!r}")


def _text(path: FilePath) -> str:
    """Reads a text file in UTF-8, or in UTF-16 with a byte order mark, as editors save it."""
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise ConfigurationError(f"{path}: {error.strerror}") from None
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    # Only comments can contain non-ASCII characters, so decoding errors do not matter.
    return data.decode("utf-16" if is_wide else "utf-8-sig", errors="replace")


def _read(path: FilePath) -> Json:
    try:
        file = tomllib.loads(_text(path))
    except tomllib.TOMLDecodeError as error:
        raise ConfigurationError(f"{path}: expected an access file, as `bosingak setup` writes it: {error}") from None
    addresses = file.get("addresses")
    if not isinstance(addresses, list) or not addresses or not all(isinstance(one, str) for one in addresses):
        raise ConfigurationError(f'{path}: addresses: expected a list such as ["https://10.0.0.1:7300"]')
    for name, value in file.items():
        if name != "addresses" and not (name in _TEXT_FIELDS and isinstance(value, str)):
            raise ConfigurationError(f"{path}: {name}: expected only addresses, and text in {', '.join(_TEXT_FIELDS)}")
    if ("certificate" in file) != ("private_key" in file):
        raise ConfigurationError(f"{path}: certificate and private_key: expected both or neither")
    return file


def _context(file: Json, path: FilePath | None) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cadata=file.get("ca"))
    except (ssl.SSLError, TypeError, ValueError):
        raise ConfigurationError(f"{path}: ca: expected certificates in PEM") from None
    if "certificate" in file:
        # The ssl module reads keys only from files. Other users cannot access this directory.
        with tempfile.TemporaryDirectory() as directory:
            pair = Path(directory, "pair.pem")
            pair.write_text(f"{file['certificate']}\n{file['private_key']}", encoding="utf-8")
            try:
                context.load_cert_chain(pair, password="")
            except ssl.SSLError:
                raise ConfigurationError(f"{path}: certificate and private_key: expected a pair in PEM") from None
    return context
