"""Sites that come, go and move, and two data centres with an arbiter."""

import json
import re
import tempfile
import unittest
from pathlib import Path

from common import Writer, manual_commands, package, sh, wait_for
from release import Release, add_volumes


class OneRelease(unittest.TestCase):
    def test_three_sites_become_five_and_three_and_one_returns(self):
        def install(names, options=""):
            release.install(f"--set-json 'sites={json.dumps([{'name': name} for name in names])}' {options}")
            release.rolled_out()

        release = Release("growing")
        install("abc", "--wait")
        self.addCleanup(release.remove)
        writer = Writer([(release.address(), 6379)], release.password())
        self.addCleanup(writer.stops.set)
        add_volumes(3)
        install("abcde", "--wait")
        release.whole(nodes=5, standbys=4)
        wait_for("the switchover", lambda: release.primacy("switchover features --to e"))
        self.assertRaisesRegex(AssertionError, "only at the end of the list", install, "abde")
        install("abc", "--wait")
        release.whole()

        self.assertRaisesRegex(AssertionError, "add `generation: 1`", install, "abcd")
        again = "--set sites[3].generation=1 --wait"
        with self.assertRaisesRegex(AssertionError, "volume of a removed site") as refusal:
            install("abcd", again)
        sh(re.search(r"run: (kubectl .*)", str(refusal.exception))[1])
        install("abcd", again)
        release.whole(nodes=4, standbys=3)

        release.helm("rollback primacy")
        release.rolled_out()
        remedy = wait_for(
            "the remedy", lambda: re.search("run: primacy (site remove .*)", release.primacy("status").stdout)
        )
        release.primacy(remedy[1])
        release.whole()
        writer.finish("three, five, three, four and three sites")


class TwoDataCentres(unittest.TestCase):
    def setUp(self):
        self.files = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.releases = {site: Release(f"dc-{site}") for site in ("east", "north", "west")}
        self.entries = {
            site: {"name": site, "address": f"primacy-site.dc-{site}.svc.cluster.local"}
            for site in self.releases
        }

    def install(self, *sites):
        values = {
            "sites": list(self.entries.values()),
            "existingSecret": "sites",
            "siteService": {"type": "ClusterIP"},
        }
        (self.files / "values.json").write_text(json.dumps(values))
        for site in sites:
            self.releases[site].install(f"-f {self.files}/values.json --set localSite={site}")

    def save_secret(self, site):
        names = [f"{site}/certs", f"{site}/redis.password", "app.password"]
        if not self.entries[site].get("arbiter"):
            names.append(f"{site}/server")
        files = " ".join(f"--from-file={self.files}/{name}" for name in names)
        self.releases[site].kubectl(
            f"create secret generic sites {files} --dry-run=client -o json | kubectl apply -f -"
        )

    def certify_north(self, after):
        commands = manual_commands("kubernetes.md", after)
        commands = commands.replace("north2.example.com", self.entries["north"]["address"])
        sh(f"set -e; PATH=bin:$PATH\n{commands}", cwd=self.files)
        self.save_secret("north")

    def test_a_data_centre_is_lost_the_arbiter_gets_a_server_and_a_site_moves(self):
        hosts = ",".join(f"{site}={entry['address']}" for site, entry in self.entries.items())
        program = f"tar -xf {package('primacy-*-linux-*.tar.gz')} bin"
        sh(f"{program} && bin/primacy init --sites {hosts} --arbiter north", cwd=self.files)
        self.entries["north"]["arbiter"] = True
        for site, release in self.releases.items():
            sh(f"kubectl create namespace {release.namespace}")
            self.save_secret(site)
            self.install(site)
            self.addCleanup(release.remove)
        east, north, west = self.releases.values()
        wait_for("a status without a remark", lambda: not west.whole(standbys=1)["notes"])
        writer = Writer([(west.address(), 6379)], west.password("sites"))
        self.addCleanup(writer.stops.set)

        east.kubectl("scale statefulset primacy --replicas 0")
        east.kubectl("delete pod primacy-0 --force --ignore-not-found")
        wait_for("west to serve alone", lambda: "without a second copy" in west.primacy("status").stdout)
        writer.goes_on()
        wait_for("the budget to protect the majority", lambda: not north.may_evict("primacy-0"))
        east.kubectl("scale statefulset primacy --replicas 1")
        west.whole(standbys=1)

        del self.entries["north"]["arbiter"]
        self.assertRaisesRegex(AssertionError, "has no key server.crt", self.install, "north")
        self.certify_north("Its server needs a certificate")
        self.install("north")
        self.install("east", "west")
        north.rolled_out()
        west.whole()
        self.move_north()
        self.assertIn("n102", west.primacy("cluster status").stdout)
        writer.finish("two data centres")

    def move_north(self):
        north, address = self.releases["north"], "moved.dc-north.svc.cluster.local"
        spec = north.get("service", "primacy-site")["spec"]
        spec = {key: spec[key] for key in ("ports", "selector", "publishNotReadyAddresses")}
        moved = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "moved"}, "spec": spec}
        sh("kubectl -n dc-north create -f -", input=json.dumps(moved))
        self.entries["north"]["address"] = address
        self.assertRaisesRegex(AssertionError, "add `generation: 1`", self.install, "north")
        self.entries["north"]["generation"] = 1
        self.certify_north("a new node needs a certificate")
        self.certify_north("Its server needs a certificate")
        for site in ("east", "west", "north"):
            self.install(site)
            self.releases[site].rolled_out()
        self.releases["west"].whole()
