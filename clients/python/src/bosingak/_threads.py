"""A thread pool that never delays the exit of the process."""

import os
import queue
import threading
import traceback
from collections.abc import Callable

# A task may return a last step that does not block.
Task = Callable[[], Callable[[], None] | None]


def spawn(task: Callable[[], None], name: str) -> threading.Thread:
    thread = threading.Thread(target=task, name=f"bosingak-{name}", daemon=True)
    thread.start()
    return thread


def is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _run_and_end_forked_child(task: Task) -> Callable[[], None] | None:
    """Runs a task. A child that it has forked ends with it, and skips the exit handlers of C libraries.

    That of OpenSSL would wait forever for a lock that another thread of the parent held at the fork.
    """
    pid = os.getpid()
    exit_status = 0
    try:
        return task()
    except BaseException as error:
        if os.getpid() != pid:
            exit_status = _report_exit(error)
        raise
    finally:
        if os.getpid() != pid:
            os._exit(exit_status)


def _report_exit(error: BaseException) -> int:
    """Prints the exception that ends a process, unless it only has an exit status. Returns that status."""
    if isinstance(error, SystemExit) and isinstance(error.code, int | None):
        return error.code or 0
    traceback.print_exception(error)
    return 1


class Threads:
    """Runs each task at once, in an idle thread or a new one. The caller limits the number of tasks.

    `ThreadPoolExecutor` does not fit, because the interpreter waits for its threads at exit, even if they hang.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._tasks: queue.SimpleQueue[Task | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._idle = 0
        self._is_closed = False

    def run(self, task: Task) -> None:
        with self._lock:
            if self._idle:
                self._idle -= 1
            else:
                spawn(self._serve, self._name)
            self._tasks.put(task)

    def close(self) -> None:
        """Ends idle threads now, and busy threads after their task."""
        with self._lock:
            self._is_closed = True
            for _ in range(self._idle):
                self._tasks.put(None)
            self._idle = 0

    def _serve(self) -> None:
        while task := self._tasks.get():
            last_step = _run_and_end_forked_child(task)
            with self._lock:
                if self._is_closed:
                    self._tasks.put(None)
                else:
                    self._idle += 1
            # The thread counts as idle already, so a task that this step adds needs no switch to another thread.
            if last_step:
                last_step()
