"""Three hosts with systemd and Debian's Redis."""

import json
import re
import tempfile
import unittest
from pathlib import Path

import redis

from backups import flush_and_restore
from common import (
    IMAGES,
    Writer,
    check_tls,
    manual_commands,
    package,
    released,
    sh,
    tls,
    wait_for,
    wait_for_logins,
    whole,
)

HOSTS = {"east": "10.0.0.1", "north": "10.0.1.1", "west": "10.0.2.1"}
SITES = ",".join(f"{site}={address}" for site, address in HOSTS.items())
AS_NODE = "--as-node /etc/primacy/node.toml"
TIMED_OUT = 124
STATE = "systemctl list-jobs; ps axf; journalctl -n 60; tail -n 40 /var/log/redis/*.log"
DEB = package("primacy_*.deb")


def setUpModule():
    sh(f"podman import {IMAGES}/debian.tar localhost/debian:12")
    sh("podman network create --internal --subnet 10.0.0.0/16 --gateway 10.0.255.254 sites")
    sh("install -d -m 777 /var/lib/backup")


def on(host, command, check=True):
    done = sh(f"podman exec -i -w /root {host} timeout 150 bash -e", check=False, input=command)
    assert done.returncode != TIMED_OUT, f"{command} hangs on {host}\n{on(host, STATE, check=False).stdout}"
    assert not check or done.returncode == 0, f"{command} fails on {host}\n{done.stdout}{done.stderr}"
    return done


def new_host(host):
    # The hardening of the units needs both capabilities.
    sh(
        f"podman run -d --name {host} --hostname {host} --network sites --ip {HOSTS[host]} "
        "--volume /var/lib/backup:/mnt/backup "
        "--systemd always --cap-add SYS_ADMIN,SYS_PTRACE localhost/debian:12 /sbin/init"
    )
    sh(f"podman cp {DEB} {host}:/root/")


def boots(host):
    wait_for(f"{host} to boot", lambda: on(host, "systemctl is-active multi-user.target redis-server"))


def primacy(words):
    return on("west", f"primacy {words} {AS_NODE}")


def pid(host):
    return on(host, "systemctl show --value -p MainPID primacy").stdout


def follow_remedy(code):
    """Runs the command of a finding on each host, and sees the finding go."""

    def findings():
        return [found for found in whole(primacy)["assessment"]["findings"] if found["code"] == code]

    command = wait_for(code, findings)[0]["remedies"][0]["command"]
    assert command in primacy("status").stdout
    for host in HOSTS:
        on(host, command)
    wait_for(f"{code} to go", lambda: not findings())


def cut_power():
    """No process saves anything. The page cache survives, unlike in a real power cut."""
    sh("podman kill east north west; podman wait east north west; podman start east north west")
    for host in HOSTS:
        boots(host)
    whole(primacy)


class Hosts(unittest.TestCase):
    def setUp(self):
        self.addCleanup(sh, "podman rm --force --time 0 east north west")
        self.dir = self.enterContext(tempfile.TemporaryDirectory())
        for host in HOSTS:
            new_host(host)
        for host in HOSTS:
            boots(host)
        sh(f"tar -xf {package('primacy-*-linux-*.tar.gz')} -C {self.dir} bin")

    def init(self, options="", program="bin/primacy"):
        sh(f"{program} init --sites {SITES} {options}", cwd=self.dir)
        for host in HOSTS:
            sh(f"podman cp {self.dir}/{host} {host}:/root/")

    def password(self):
        return Path(self.dir, "app.password").read_text().strip()

    def exporter(self):
        """The authority, and a certificate that the servers admit."""
        return Path(self.dir, "admin/ca.crt"), Path(self.dir, "admin/client-exporter")

    def writer(self):
        return Writer([(address, 6400) for address in HOSTS.values()], self.password())

    def test_install_restart_reload_reboot_and_removal(self):
        self.init()
        page = Path("deploy/manual/install.md").read_text()
        commands = re.search(r"on each host.*?```\n(.*?)```", page, re.S)[1]
        self.assertLessEqual(len(commands.splitlines()), 5)
        sh(f"podman cp {self.dir}/west north:/root/")
        wrong = on("north", f"dpkg -i {DEB.name}; west/setup", check=False)
        self.assertIn("this directory is for another site", wrong.stderr)
        for host in HOSTS:
            on(host, commands.replace("east/", f"{host}/").replace("apt install", "apt install -y"))
        whole(primacy)
        wait_for("a status without a remark", lambda: not whole(primacy)["notes"])
        login = "--ca-file admin/ca.crt --cert-file admin/client-admin.crt --key-file admin/client-admin.key"
        sh(f"bin/primacy status --endpoints 10.0.0.1:7101 {login}", cwd=self.dir)
        check_tls((HOSTS["north"], 6379), (HOSTS["north"], 6400), self.password(), *self.exporter())
        self.assertEqual(on("north", "primacy redis-cli ping").stdout, "PONG\n")
        on("north", "! runuser -u redis -- test -r /etc/primacy/certs/node-2.key")
        on("east", "primacy-canary --version")
        on("east", "zcat /usr/share/man/man1/primacy-serve.1.gz | grep -q SIGHUP; east/setup")
        writer = self.writer()

        # The watchdog restarts only the node that is frozen.
        east, north = pid("east"), pid("north")
        on("north", "systemctl kill --signal STOP primacy")
        wait_for("the watchdog", lambda: pid("north") != north, 30)
        whole(primacy)
        self.assertEqual(pid("east"), east)

        on("east", "systemctl restart primacy")
        whole(primacy)
        on("east", "systemctl restart redis-server")
        whole(primacy)
        last = json.loads(primacy("history features --last 1 -o json").stdout)
        self.assertEqual((last["from"], last["reason"]), ("east-a", "the server stops"))

        before = pid("east")
        on("east", "cp /etc/primacy/node.toml good.toml; echo 'mistyped = 1' >>/etc/primacy/node.toml")
        self.assertNotEqual(on("east", "systemctl reload primacy", check=False).returncode, 0)
        self.assertEqual(pid("east"), before)
        self.assertNotEqual(on("east", "systemctl restart primacy", check=False).returncode, 0)
        on("east", "cp good.toml /etc/primacy/node.toml; systemctl start primacy")
        before = pid("east")
        taken = on(
            "east", "sed -i s/6400/6379/ /etc/primacy/node.toml; systemctl reload primacy", check=False
        )
        self.assertNotEqual(taken.returncode, 0)
        on("east", "sed -i s/6379/6401/ /etc/primacy/node.toml; systemctl reload primacy")
        wait_for("the new gate", lambda: "NOAUTH" in on("east", "redis-cli -p 6401 get k").stdout)
        on("east", "cp good.toml /etc/primacy/node.toml; systemctl reload primacy")
        self.assertEqual(pid("east"), before)

        on("north", "systemctl stop primacy; rm -r /var/lib/primacy; ! systemctl start primacy")
        on("north", re.search("primacy cluster rejoin .*", on("north", "north/setup", check=False).stderr)[0])
        primary = whole(primacy)["primary"]["site"]
        sh(f"podman restart --time 60 {primary}")
        boots(primary)
        whole(primacy)

        # An upgrade restarts the node, unless another one is down.
        before = pid("east")
        on("north", "systemctl stop primacy")
        wait_for("north to count as down", lambda: '"reachable":false' in primacy("status -o json").stdout)
        self.assertIn("another node is down", on("east", f"dpkg -i {DEB.name}").stderr)
        self.assertEqual(pid("east"), before)
        on("north", "systemctl start primacy")
        on("east", f"dpkg -i {DEB.name}; cmp good.toml /etc/primacy/node.toml")
        self.assertNotEqual(pid("east"), before)
        whole(primacy)
        writer.finish("a frozen node, restarts, reloads, a lost data directory, a reboot and an upgrade")

        on("east", "apt remove -y primacy; test -f /etc/primacy/node.toml -a -d /var/lib/primacy/log")
        self.assertEqual(on("east", "pgrep -x primacy", check=False).stdout, "")
        on("east", "apt purge -y primacy; test ! -e /etc/primacy -a ! -e /var/lib/primacy")

    def test_a_former_snapshot_a_power_cut_a_memory_limit_and_a_lost_disk(self):
        self.init()
        on("east", "redis-cli set former 1; systemctl stop redis-server")
        for host in HOSTS:
            on(host, f"dpkg -i {DEB.name}; {host}/setup")
        whole(primacy)
        writer = self.writer()
        self.assertEqual(writer.gate.get("former"), b"1")
        writer.finish("the installation")
        cut_power()
        self.assertGreaterEqual(
            wait_for("a read", lambda: writer.gate.scard(writer.key)), len(writer.acknowledged)
        )

        # A server that writes its first append-only file ignores the signal to stop.
        control = "primacy redis-cli -e --user primacy --pass $(cat /etc/primacy/redis.password) config set"
        on("west", f"{control} appendonly no rdb-key-save-delay 3000000; {control} appendonly yes")
        on("west", f"{control} rdb-key-save-delay 0; systemctl restart redis-server")
        on("west", "grep 'Writing initial AOF' /var/log/redis/*.log")
        whole(primacy)

        sh("podman update --memory 1g --memory-swap 1g north")
        follow_remedy("memory_unbounded")
        on("north", f"grep -x 'maxmemory {496 << 20}' /etc/redis/redis.conf")

        sh("podman rm --force --time 0 north")
        new_host("north")
        boots("north")
        sh(f"podman cp {self.dir}/north north:/root/")
        said = on("north", f"dpkg -i {DEB.name}; north/setup", check=False)
        self.assertEqual(said.returncode, 1)
        self.assertIn("the cluster registered another data directory", said.stderr)
        on("north", re.search("primacy cluster rejoin .*", said.stderr)[0])
        on("north", "north/setup; systemctl is-enabled primacy; primacy redis-set features --maxmemory 496mb")
        whole(primacy)

    def test_passwords_change_in_their_files_and_the_backup_goes_on(self):
        self.init("--backup /mnt/backup")
        for host in HOSTS:
            on(host, f"echo 'user admin on >admin ~* &* +@all' >>{host}/redis.conf")
            on(host, f"dpkg -i {DEB.name}; {host}/setup")
        whole(primacy)
        writer, servers = self.writer(), [(address, 6379) for address in HOSTS.values()]
        files = (("default", "app.password"), ("primacy", "east/redis.password"))
        app, nodes = ((user, Path(self.dir, file).read_text().strip()) for user, file in files)
        new, shown = [("default", "new-app"), ("primacy", "new-nodes")], tls(*self.exporter())
        for host in HOSTS:
            on(host, "NEW=new-app\n" + manual_commands("security.md", "On each host, in any order"))
            on(host, "echo new-nodes >/etc/primacy/redis.password")
            wait_for("the server's file", lambda host=host: on(host, "grep new-app /etc/redis/primacy.conf"))
            wait_for("its memory", lambda host=host: on(host, "grep new-nodes /var/lib/primacy/passwords"))
            on(host, "systemctl restart redis-server primacy")
            whole(primacy)
        wait_for_logins(servers, [*new, app], [nodes], **shown)
        writer.finish("new passwords, with a restart of each host's services")
        for host in HOSTS:
            on(host, "rm /etc/primacy/app.password.old")
        wait_for_logins(servers, new, [app], **shown)
        primary = whole(primacy)["primary"]["site"]
        redis.Redis(HOSTS[primary], 6379, username="admin", password="admin", **shown).acl_setuser(
            "shop", enabled=True, passwords=["+secret"], commands=["+ping"]
        )
        new.append(("shop", "secret"))
        for host in HOSTS:
            wait_for("the saved user", lambda host=host: on(host, "grep '^user shop' /etc/redis/redis.conf"))
        cut_power()
        wait_for_logins(servers, new, [app, nodes], **shown)
        flush_and_restore(primacy, redis.Redis(HOSTS["west"], 6400, password="new-app", socket_timeout=10))

    def test_the_last_site_serves_alone_and_survives_a_reboot(self):
        self.init()
        for host in HOSTS:
            on(host, f"dpkg -i {DEB.name}; {host}/setup")
        whole(primacy)
        sh("podman kill east north")

        def printed():
            status = on("west", f"primacy status {AS_NODE}", check=False).stdout
            return re.findall(r"primacy cluster refound .*", status)

        before = pid("west")
        for command in dict.fromkeys(wait_for("the way out", printed)):
            on("west", command)
        writer = self.writer()
        self.assertEqual(pid("west"), before)
        sh("podman restart --time 60 west")
        boots("west")
        writer.finish("a reboot of the last site")
        self.assertIn("serves_alone", primacy("status -o json").stdout)

    def test_upgrade_from_the_released_version_by_deb_and_rpm(self):
        """The files lack the keys that an installation lacks if it began before their defaults."""
        self.init(program=released() / "primacy")
        for host in HOSTS:
            sh(f"podman cp {released()} {host}:/root/released")
            on(
                host,
                f"""install released/primacy /usr/local/bin; cp released/primacy.service /etc/systemd/system
                useradd --system -G redis primacy; cp -r {host} /etc/primacy; chown -R primacy /etc/primacy
                cd /etc/primacy; sed -i -e /groups_file/d -e /on_missed_messages/d node.toml
                sed -i '/^..passwords/,+2d' node.toml
                sed -i -e '/^.sentinel/d' -e /^primary/d node.toml
                sed -i -e /^users/d -e /^entrance/d -e /^rewind/d groups.toml
                sed -i /^appendonly/d redis.conf
                primacy redis-conf --group features --member {host}-a -f groups.toml -c node.toml >lines
                cat redis.conf lines >>/etc/redis/redis.conf
                systemctl restart redis-server; systemctl enable --now primacy""",
            )
        wait_for("the group", lambda: primacy("apply -f /etc/primacy/groups.toml"))
        writer = self.writer()
        page = Path("deploy/manual/upgrade.md").read_text()
        commands = re.search(r"installed by hand.*?```\n(.*?)```", page, re.S)[1]
        sh(f"podman cp {package('primacy-*.rpm')} north:/root/")
        for host in HOSTS:
            by_rpm = commands.replace("apt install ./primacy_*.deb", "rpm -U --nodeps primacy-*.rpm")
            on(host, by_rpm if host == "north" else commands.replace("apt install", "apt install -y"))
            wait_for("a switchover", lambda: primacy("switchover features"))
            writer.goes_on()
        whole(primacy)
        wait_for("the new version", lambda: "0.6.0" not in primacy("cluster status").stdout)
        follow_remedy("power_cut_loses")
        self.assertTrue(redis.Redis(HOSTS["west"], password=self.password()).ping(), "the servers stay plain")
        writer.finish("the upgrade from 0.6.0, with a switchover after each host")
        cut_power()
        self.assertGreaterEqual(
            wait_for("a read", lambda: writer.gate.scard(writer.key)), len(writer.acknowledged)
        )
        on("north", "rpm -e primacy; test ! -e /usr/bin/primacy -a -f /etc/primacy/node.toml")
        self.assertEqual(on("north", "pgrep -x primacy", check=False).stdout, "")


class Demo(unittest.TestCase):
    def test_the_package_runs_the_demo_without_root_or_a_checkout(self):
        self.addCleanup(sh, "podman rm --force --time 0 east")
        new_host("east")
        boots("east")
        on("east", f"dpkg -i {DEB.name}")
        said = on("east", "cd /; runuser -u nobody primacy demo").stdout
        self.assertIn("No acknowledged write is missing", said)
        self.assertEqual(on("east", "pgrep -u nobody", check=False).stdout, "")
