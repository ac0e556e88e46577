"""What the Kafka and Redis clients share. ../README.md has their arguments and their output."""

import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

LIFETIME_S = 600
PAUSE_S = 0.005
ROUND_PAUSE_S = 0.05


def limit_lifetime() -> None:
    """Ends the process in time even while a library blocks the main thread."""
    timer = threading.Timer(LIFETIME_S, os._exit, [0])
    timer.daemon = True
    timer.start()


def rounds(client: str) -> Iterator[int]:
    """Counts from 1, with pauses, until the file `stop` exists."""
    n = 0
    while not os.path.exists("stop"):
        n += 1
        yield n
        time.sleep(ROUND_PAUSE_S)
    emit(client=client, event="stopped", n=n)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def emit(**line: object) -> None:
    """Prints a line in one write, so that the lines of two threads do not mix."""
    os.write(sys.stdout.fileno(), json.dumps(line, separators=(",", ":")).encode() + b"\n")


def log(error: object) -> None:
    print(repr(error), file=sys.stderr, flush=True)


@contextmanager
def errors_logged() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        log(error)
