"""Commands, waiting, and a writer that checks every acknowledged write."""

import itertools
import json
import os
import subprocess
import threading
import time
import unittest
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

PACKAGES = Path(os.environ["PACKAGES"])
IMAGES = Path(os.environ["IMAGES"])


def sh(command, check=True, **options):
    done = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=600, **options)
    assert not check or done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done


def package(pattern):
    return max(PACKAGES.glob(pattern), key=os.path.getmtime)


def released():
    """The directory with the program and the unit of 0.6.0."""
    if not (IMAGES / "released-0.6.0/primacy").exists():
        raise unittest.SkipTest("there is no program of 0.6.0")
    return IMAGES / "released-0.6.0"


def manual_commands(page, after):
    """The first block of commands after these words."""
    return Path("deploy/manual", page).read_text().split(after)[1].split("```\n")[1]


def tls(authority, stem=None):
    """The options of a client that trusts this authority. With `stem` it shows that certificate."""
    shown = {"ssl_certfile": f"{stem}.crt", "ssl_keyfile": f"{stem}.key"} if stem else {}
    return {"ssl": True, "ssl_ca_certs": str(authority), "ssl_check_hostname": False, **shown}


def check_tls(server, gate, password, authority, stem):
    """The server admits only a client with a certificate, and the gate takes both URLs on one port."""

    def client(address, **options):
        return redis.Redis(
            *address, password=password, socket_timeout=10, retry=Retry(NoBackoff(), 0), **options
        )

    case = unittest.TestCase()
    for options in ({}, tls(authority)):
        wait_for("the server", client(server, **tls(authority, stem)).ping)
        with case.assertRaises(redis.ConnectionError) as refusal:
            client(server, **options).ping()
        case.assertNotIsInstance(refusal.exception, redis.AuthenticationError)
        wait_for("a write through the gate", lambda options=options: client(gate, **options).set("url", 1))
    case.assertRaises(redis.exceptions.NoPermissionError, client(gate).config_rewrite)


def accepts(host, port, user, password, **options):
    options |= {"socket_timeout": 5, "retry": Retry(NoBackoff(), 0)}
    with redis.Redis(host, port, username=user, password=password, **options) as client:
        try:
            return client.ping()
        except redis.AuthenticationError:
            return False


def wait_for_logins(addresses, valid=(), refused=(), **options):
    """Each login is a user with a password."""
    for login, address in itertools.product((*valid, *refused), addresses):
        wait_for(
            f"{address} to {'accept' if login in valid else 'refuse'} {login}",
            lambda login=login, address=address: accepts(*address, *login, **options) == (login in valid),
        )


def wait_for(what, attempt, seconds=120):
    """Returns the first result of `attempt` that is true."""
    end, last = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if last := attempt():
                return last
        except (AssertionError, OSError, redis.RedisError) as error:
            last = error
        time.sleep(0.25)
    raise AssertionError(f"waited {seconds} s for {what}: {last}")


def whole(primacy, seconds=120, nodes=3, standbys=2):
    """Waits until so many nodes vote and standbys are ready, and returns the group. `primacy` asks."""

    def attempt():
        text = primacy("status -o json").stdout
        status = json.loads(text)
        assert [node["reachable"] and node["voter"] for node in status["nodes"]] == [True] * nodes, text
        assert primacy("switchover features --dry-run")
        group = next((group for group in status["groups"] if group["group"] == "features"), None)
        assert group and group["state"] == "serving" and group["standbys_ready"] == standbys, text
        return group

    return wait_for("all sites to serve", attempt, seconds)


class Writer(threading.Thread):
    """Adds numbers to a set, 100 a second at most, for 20 minutes at most. It tries the gates in turn."""

    def __init__(self, gates, password, **options):
        super().__init__(daemon=True)
        options |= {"password": password, "socket_timeout": 0.5, "retry": Retry(NoBackoff(), 0)}
        self.gates = itertools.cycle([redis.Redis(host, port, **options) for host, port in gates])
        self.gate, self.key = next(self.gates), f"written-{time.time_ns()}"
        self.acknowledged, self.stops = [], threading.Event()
        self.start()
        self.goes_on()

    def run(self):
        end = time.monotonic() + 1200
        for number in range(120_000):
            if self.stops.wait(0.01) or time.monotonic() > end:
                return
            try:
                self.gate.sadd(self.key, number)
                self.acknowledged.append((number, time.monotonic()))
            except redis.RedisError:
                self.gate = next(self.gates)

    def goes_on(self, seconds=120):
        before = len(self.acknowledged)
        wait_for("writes to go on", lambda: len(self.acknowledged) >= before + 50, seconds)

    def finish(self, event):
        """Fails if an acknowledged write is missing. Returns the longest pause in seconds."""
        self.goes_on()
        self.stops.set()
        self.join()
        found = wait_for("the written numbers", lambda: next(self.gates).smembers(self.key))
        lost = [number for number, _ in self.acknowledged if str(number).encode() not in found]
        pause = max(after - before for (_, before), (_, after) in itertools.pairwise(self.acknowledged))
        print(
            f"  {event}: {len(self.acknowledged)} acknowledged, {len(lost)} lost, paused {pause:.2f} s",
            flush=True,
        )
        assert not lost, lost
        return pause
