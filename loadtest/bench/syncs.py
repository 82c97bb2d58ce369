"""Holds the syncs of this process and its children in the kernel, until this process resumes them.

A seccomp filter also catches the syncs of Go programs, which a preloaded library would miss. Unlike a tracer, it does
not stop the other system calls.
"""

import ctypes
import fcntl
import os
import struct
from contextlib import suppress

# From linux/seccomp.h.
ACTION_ALLOW = 0x7FFF0000
ACTION_NOTIFY = 0x7FC00000
IOCTL_RECEIVE = 0xC0502100
IOCTL_SEND = 0xC0182101
NOTIFICATION_BYTES = 80
FLAG_CONTINUE = 1
# From seccomp.h. Without it, a filter may turn on a mitigation that slows all code.
ATTRIBUTE_ALLOW_SPECULATION = 7


def check(result: int) -> int:
    if result < 0:
        raise OSError(-result, f"libseccomp: {os.strerror(-result)}")
    return result


def hold_all() -> int:
    """Installs the filter, and returns a descriptor that is readable when a sync has begun."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(ACTION_ALLOW))
    check(library.seccomp_attr_set(rules, ATTRIBUTE_ALLOW_SPECULATION, 1))
    for name in (b"fsync", b"fdatasync"):
        check(library.seccomp_rule_add_array(rules, ACTION_NOTIFY, library.seccomp_syscall_resolve_name(name), 0, None))
    check(library.seccomp_load(rules))
    return check(library.seccomp_notify_fd(rules))


def receive(listener: int) -> int | None:
    """Returns the id of the next held sync, or None if a signal has interrupted it."""
    try:
        notification = fcntl.ioctl(listener, IOCTL_RECEIVE, bytes(NOTIFICATION_BYTES))
    except FileNotFoundError:
        return None
    return int(struct.unpack_from("Q", notification)[0])


def resume(listener: int, sync_id: int) -> None:
    """Lets a held sync run, unless a signal has interrupted it."""
    with suppress(FileNotFoundError):
        fcntl.ioctl(listener, IOCTL_SEND, struct.pack("Q12xI", sync_id, FLAG_CONTINUE))
