"""Passwords that change in the Secret."""

import json
import os
import signal
import time

from common import manual_commands, sh, tls, wait_for, wait_for_logins
from release import PLANNED_PAUSE_MAX_S, SharedRelease, alone

PODS = ("primacy-0", "primacy-1", "primacy-2")


class Passwords(SharedRelease):
    def login_of_nodes(self):
        return "primacy", self.release.password(key="redis.password")

    def edit(self, keys):
        self.release.kubectl(f"patch secret primacy -p '{json.dumps({'stringData': keys})}'")

    def follow_manual(self, after):
        commands = manual_commands("security.md", after)
        sh("set -e; NEW=new-app\n" + commands.replace("kubectl", f"kubectl -n {self.release.namespace}"))
        # The kubelet looks at the Secret about once a minute, and when a pod changes.
        self.release.kubectl(f"annotate --overwrite pod {' '.join(PODS)} edited={time.time_ns()}")

    def addresses(self, *ports):
        return [(self.release.get("pod", pod)["status"]["podIP"], port) for pod in PODS for port in ports]

    def wait_at_servers(self, valid, refused=()):
        wait_for_logins(self.addresses(6379), valid, refused, **tls(*self.release.certificate()))

    @alone
    def test_old_passwords_are_valid_until_their_keys_are_removed(self):
        writer, of_nodes = self.writer(), self.addresses(6400, 26379)
        app, nodes = ("default", self.release.password()), self.login_of_nodes()
        new_app, new_nodes = ("default", "new-app"), ("primacy", "new-nodes")
        self.edit({"redis.password": "new-nodes", "redis.password.old": nodes[1]})
        self.follow_manual("In Kubernetes, with the new")
        wait_for_logins(of_nodes, [new_app, app])
        self.wait_at_servers([new_app, app, new_nodes, nodes])
        self.assertLessEqual(self.finish(writer, "new passwords"), PLANNED_PAUSE_MAX_S)

        writer = self.writer()
        self.edit({"redis.password.old": ""})
        self.follow_manual("The kubelet brings that")
        wait_for_logins(of_nodes, [new_app], [app])
        self.wait_at_servers([new_app, new_nodes], [app, nodes])
        revision = json.loads(self.release.helm("status primacy -o json").stdout)["version"]
        self.release.helm(f"rollback primacy {revision}")
        self.assertEqual(self.release.password(), "new-app")
        # The server restarts without its init container.
        self.assertIn("new-app", self.server_file())
        os.kill(self.release.server_pid(self.primary), signal.SIGKILL)
        writer.goes_on()
        self.wait_at_servers([new_app, new_nodes], [app, nodes])
        self.finish(writer, "the old passwords are removed, and the primary is killed")

    def server_file(self):
        return self.release.kubectl(f"exec {self.primary} -c redis -- cat /run/primacy/primacy.conf").stdout

    @alone
    def test_rolling_restart_with_a_new_password_and_without_the_old_key(self):
        writer, old = self.writer(), self.login_of_nodes()
        self.edit({"redis.password": "without-the-old-key"})
        self.release.kubectl("rollout restart statefulset/primacy")
        self.assertLessEqual(self.finish(writer, "a rolling restart"), PLANNED_PAUSE_MAX_S)
        self.wait_at_servers([self.login_of_nodes()], [old])
        wait_for("the end of the change", lambda: "password" not in self.release.primacy("status").stdout)
