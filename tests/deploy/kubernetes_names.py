"""A cluster whose DNS answers nothing, and clients of Sentinel."""

import itertools
import os
import signal

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from common import sh, wait_for
from release import UNPLANNED_PAUSE_MAX_S, SharedRelease, alone


class Names(SharedRelease):
    @alone
    def test_a_failover_and_a_new_pod_need_no_dns(self):
        # The sandbox shows only its own processes.
        dns = int(sh("pgrep -x coredns").stdout)
        self.addCleanup(os.kill, dns, signal.SIGCONT)
        os.kill(dns, signal.SIGSTOP)
        writer = self.writer()
        os.kill(self.release.server_pid(self.primary), signal.SIGKILL)
        self.assertLess(writer.finish("killed primary without DNS"), UNPLANNED_PAUSE_MAX_S)

        site = self.release.whole()["primary"]["site"]
        writer = self.writer()
        self.release.kubectl(f"delete pod primacy-{'abc'.index(site)}")
        self.release.rolled_out()
        self.release.whole()
        wait_for("the switchover", lambda: self.release.primacy(f"switchover features --to {site}"))
        self.assertLess(self.finish(writer, "new pod without DNS"), UNPLANNED_PAUSE_MAX_S)

    @alone
    def test_a_client_of_sentinel_loses_nothing_with_the_primary_nor_with_its_gate(self):
        pods = {f"primacy-{n}": self.release.get("pod", f"primacy-{n}")["status"]["podIP"] for n in range(3)}

        class Sentinel(redis.Sentinel):
            """The test runs outside the pods, where their names do not resolve."""

            def discover_master(self, service_name):
                host, port = super().discover_master(service_name)
                return pods[host.split(".")[0]], port

        options = {"password": self.release.password(), "socket_timeout": 0.5, "retry": Retry(NoBackoff(), 0)}
        sentinel = Sentinel([(ip, 26379) for ip in pods.values()], sentinel_kwargs=options, **options)
        writer, client = self.writer(), sentinel.master_for("features")
        writer.gates, writer.gate = itertools.repeat(client), client
        writer.goes_on()
        os.kill(self.release.server_pid(self.primary), signal.SIGKILL)
        writer.goes_on()
        self.release.whole()

        address, port = sentinel.discover_master("features")
        self.assertEqual(port, 6400)
        pod = next(pod for pod, ip in pods.items() if ip == address)
        node = next(pid for pid in self.release.pids(pod) if "primacy" in sh(f"cat /proc/{pid}/comm").stdout)
        os.kill(node, signal.SIGKILL)
        wait_for("another gate", lambda: sentinel.discover_master("features")[0] != address)
        self.assertLess(self.finish(writer, "client of Sentinel"), UNPLANNED_PAUSE_MAX_S)
