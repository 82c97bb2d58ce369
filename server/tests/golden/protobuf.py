"""Protobuf without a schema, so that recording needs no generated code."""

Value = int | str | bytes


def encode(*values: Value, first: int = 1) -> bytes:
    """Encodes a message whose fields are numbered from `first`."""
    data = b""
    for number, value in enumerate(values, first):
        if isinstance(value, int):
            data += varint(number << 3) + varint(value)
        else:
            content = value.encode() if isinstance(value, str) else value
            data += varint(number << 3 | 2) + varint(len(content)) + content
    return data


def fixed64(number: int, value: int) -> bytes:
    """Encodes one field of this type, which can be appended to a message."""
    return varint(number << 3 | 1) + value.to_bytes(8, "little")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def decode(data: bytes) -> dict[int, int | bytes]:
    """Returns the last value of each field of a message."""
    fields: dict[int, int | bytes] = {}
    while data:
        key, data = split_varint(data)
        if key & 7 == 0:
            fields[key >> 3], data = split_varint(data)
        else:
            length, data = split_varint(data) if key & 7 == 2 else ({1: 8, 5: 4}[key & 7], data)
            fields[key >> 3], data = data[:length], data[length:]
    return fields


def field(data: bytes, *path: int) -> bytes:
    """Returns the text or message at a path of field numbers. It is empty if a field is missing."""
    for number in path:
        value = decode(data).get(number, b"")
        assert isinstance(value, bytes), (path, value)
        data = value
    return data


def split_varint(data: bytes) -> tuple[int, bytes]:
    length = next(at for at, byte in enumerate(data, 1) if byte < 128)
    return sum((byte & 127) << 7 * at for at, byte in enumerate(data[:length])), data[length:]
