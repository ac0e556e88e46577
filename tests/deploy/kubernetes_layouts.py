"""Releases with one site each, two without servers, and one as Argo CD deploys it."""

import http.server
import json
import re
import subprocess
import tempfile
import threading
import unittest
import urllib.request
from pathlib import Path

import redis

from common import Writer, manual_commands, package, sh, wait_for
from release import CHART, UNPLANNED_PAUSE_MAX_S, VALKEY, Release, add_volumes, alone


class ThreeClusters(unittest.TestCase):
    @alone
    def test_three_releases_with_separate_addresses(self):
        sites = {site: Release(site) for site in ("east", "north", "west")}
        files = self.enterContext(tempfile.TemporaryDirectory())
        hosts = ",".join(f"{site}=primacy-site.{site}.svc.cluster.local" for site in sites)
        sh(
            f"tar -xf {package('primacy-*-linux-*.tar.gz')} bin && bin/primacy init --sites {hosts}",
            cwd=files,
        )
        # No hook can have this claim beside the pod of its site.
        add_volumes(3, mode="ReadWriteOncePod")
        spec = {"accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "logs"}}
        values = "-f tests/deploy/values/three-clusters.yaml"
        for site, release in sites.items():
            sh(f"kubectl create namespace {site}")
            secrets = (f"{site}/certs", f"{site}/server", f"{site}/redis.password", "app.password")
            release.kubectl(
                "create secret generic sites " + " ".join(f"--from-file={files}/{f}" for f in secrets)
            )
            sh(f"kubectl -n {site} create -f -", input=json.dumps(claim | {"spec": spec}))
            release.install(f"{values} --set localSite={site}")
            self.addCleanup(release.remove)
        west = sites["west"]
        west.rolled_out()
        wait_for("a status without a remark", lambda: not west.whole()["notes"])
        west.install(f"{values} --set localSite=west")
        writer = Writer([(west.address(), 6379)], west.password("sites"))
        self.addCleanup(writer.stops.set)
        sites["east"].kubectl("delete pod primacy-0 --force --grace-period 0")
        sites["east"].rolled_out()
        self.assertNotEqual(west.whole()["primary"]["site"], "east")
        self.assertLessEqual(writer.finish("one of three releases loses its pod"), UNPLANNED_PAUSE_MAX_S)


class OtherServers(unittest.TestCase):
    def test_the_chart_coordinates_servers_that_it_does_not_run(self):
        release = Release("other")
        for port in (8001, 8002):

            class Handler(http.server.BaseHTTPRequestHandler):
                def do_GET(self):
                    self.send_response_only(200, str(self.server.server_port))
                    self.end_headers()

            server = http.server.ThreadingHTTPServer(("10.88.0.1", port), Handler)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
        options = "-f tests/deploy/values/external.yaml --no-hooks"
        remedy = re.search(r"With --no-hooks.*(--set \S+)", release.install(options).stdout)[1]
        self.addCleanup(release.remove)
        release.install(f"{options} {remedy} --wait")
        url = f"http://{release.address()}:8400/"
        wait_for("the first endpoint", lambda: urllib.request.urlopen(url, timeout=2).reason == "8001")
        release.helm("test primacy")
        wait_for("the switchover", lambda: release.primacy("switchover model"))
        wait_for("the second endpoint", lambda: urllib.request.urlopen(url, timeout=2).reason == "8002")


class RedisCluster(unittest.TestCase):
    def test_clients_reach_every_shard_through_the_service(self):
        release, files = Release("shards"), self.enterContext(tempfile.TemporaryDirectory())
        sh("kubectl create namespace shards")
        release.helm(f"template primacy {CHART} --set renderSecret=true -s templates/secret.yaml >{files}/s")
        release.kubectl(f"create -f {files}/s")
        password, ports = release.password(), range(17000, 17006)
        for port in ports:
            lines = f"port {port}\nbind 10.88.0.1\ndir {files}\ndbfilename {port}.rdb\n"
            lines += f"cluster-enabled yes\ncluster-config-file {port}.nodes\n"
            Path(files, f"{port}.conf").write_text(f"{lines}requirepass {password}\nmasterauth {password}\n")
            server = subprocess.Popen(["redis-server", f"{files}/{port}.conf"], stdout=subprocess.DEVNULL)
            self.addCleanup(server.wait)
            self.addCleanup(server.kill)
            wait_for("the server", redis.Redis("10.88.0.1", port, password=password).ping)
        addresses = " ".join(f"10.88.0.1:{port}" for port in ports)
        sh(f"redis-cli -a {password} --cluster create {addresses} --cluster-replicas 1 --cluster-yes")

        def shards():
            slots = redis.Redis("10.88.0.1", ports[0], password=password).execute_command("CLUSTER", "SLOTS")
            return all(len(shard) == 4 for shard in slots) and [(shard[2][1], shard[3][1]) for shard in slots]

        groups = '[[redis]]\nname = "shop"\n'
        for number, pair in enumerate(wait_for("the replicas", shards), 1):
            groups += f"[[redis.shard]]\nnumber = {number}\n"
            for port, site in zip(pair, "abca"[number - 1 :], strict=False):
                groups += f'[[redis.shard.member]]\nname = "m{port}"\nsite = "{site}"\n'
                groups += f'address = "10.88.0.1:{port}"\n'
        gate = {"cluster": "shop", "port": 6400, "shardPorts": "6401-6403"}
        values = {"existingSecret": "primacy", "redis": {"enabled": False}, "groups": groups, "gates": [gate]}
        Path(files, "values.json").write_text(json.dumps(values))
        release.install(
            f"-f {files}/values.json --set gates[0].announce=10.96.0.200,service.clusterIP=10.96.0.200 --wait"
        )
        self.addCleanup(release.remove)
        adopt = manual_commands("kubernetes.md", "Adopt its servers from a pod")
        sh("set -e\n" + adopt.replace("kubectl", "kubectl -n shards"))
        wait_for("the file to be in force", lambda: "groups_file" not in release.primacy("status").stdout)

        def write():
            with redis.RedisCluster(release.address(), 6400, password=password) as client:
                return all(client.set(key, 1) for key in "abc") and {
                    node.port for node in client.get_primaries()
                }

        self.assertEqual(wait_for("a write to each shard", write), {6401, 6402, 6403})


class Rendered(unittest.TestCase):
    def test_a_second_sync_changes_nothing(self):
        release = Release("rendered")
        self.assertRaisesRegex(AssertionError, "in existingSecret", release.helm, f"template primacy {CHART}")
        sh("kubectl create namespace rendered")
        commands = manual_commands("kubernetes.md", "Create the Secrets once")
        sh(commands.replace("NAMESPACE", "rendered").replace("CHART", str(CHART)))
        render = f"template primacy {CHART} {VALKEY} --no-hooks --set existingSecret=primacy"
        release.helm(f"{render} | kubectl -n rendered apply -f -")
        self.addCleanup(release.remove)
        release.rolled_out()
        release.whole()
        release.helm(f"{render} | kubectl -n rendered diff -f -")
        for secret, phase in (("primcy", "Failed"), ("primacy", "Succeeded")):
            hook = f"{CHART} {VALKEY},existingSecret={secret} -s templates/in-force.yaml"
            release.helm(f"template primacy {hook} | kubectl -n rendered replace --force -f -")
            release.kubectl(f"wait --for jsonpath=.status.phase={phase} pod/primacy-in-force --timeout 2m")
