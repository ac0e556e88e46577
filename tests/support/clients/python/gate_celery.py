"""A sender and a worker on Celery that survive no error. ../README.md says what they print."""

import sys
import threading
import warnings

from celery import Celery
from celery.exceptions import SecurityWarning

from common import emit, limit_lifetime, rounds

CLIENT = "gate-celery"


def main(name: str, sending_gate: str, receiving_gate: str) -> None:
    limit_lifetime()
    url = f"redis://app:secret@{sending_gate if name == CLIENT else receiving_gate}/3"
    app = Celery(broker=url, backend=url)
    app.conf.update(
        broker_connection_retry=False,
        broker_connection_retry_on_startup=False,
        broker_transport_options={"max_retries": 0},
        result_backend_transport_options={"retry_policy": {"max_retries": 0}},
        task_publish_retry=False,
        worker_redirect_stdouts=False,
    )
    task = app.task(name="work")(work)
    if name == CLIENT:
        for n in rounds(CLIENT):
            result = task.delay(n)
            emit(client=CLIENT, event="sent", n=n)
            emit(client=CLIENT, event="received", n=result.get())
        # An exit would close the connections.
        threading.Event().wait()
    else:
        # The tests may run as root.
        warnings.simplefilter("ignore", SecurityWarning)
        app.worker_main(["--quiet", "worker", "--concurrency=1", "--loglevel=WARNING"])


def work(n: int) -> int:
    emit(client=CLIENT, event="popped", n=n)
    return n


if __name__ == "__main__":
    main(*sys.argv[1:])
