#!/usr/bin/env python3
"""Follows docs/install.md on three machines, each a network namespace with its own host name, /etc and /var.

usage: tests/docs/machines.py KUBERAFT

No systemd runs here. `systemd-analyze verify` checks the unit, and `Machine.systemctl` runs its command as its user and waits
for the notification. So the unit's sandbox and restart policy are not exercised.

Needs root, curl, openssl, ip, useradd, systemd-analyze and util-linux.
"""

import configparser
import os
import shlex
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True

from pages import ROOT, THREE_MACHINES, shell_blocks  # noqa: E402

STUCK_S = 120
ADDRESSES = {"kv1": "192.0.2.1", "kv2": "192.0.2.2", "kv3": "192.0.2.3"}
TOOLS = ["curl", "openssl", "ip", "useradd", "systemd-analyze", "unshare", "nsenter", "setpriv"]
# No packet leaves these namespaces, and their processes and mounts end with the test.
ISOLATED = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
# A tmpfs covers it inside them.
FOLDER = Path("/run")
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
UNIT = "/etc/systemd/system/kuberaft.service"
SCP = f'scp() {{ local to=${{*: -1}}; to=${{to#root@}}; cp "${{@:1:$#-1}}" "{FOLDER}/${{to%:}}/home"; }}'


class Shell:
    """A login that keeps its directory and variables from one block to the next."""

    def __init__(self, name: str, enter: list[str]) -> None:
        self.name = name
        self.enter = enter
        self.home = FOLDER / name / "home"
        self.home.mkdir(parents=True)
        (self.home / ".session").write_text("cd\n")

    def run(self, script: str) -> str:
        session = f'{SCP}\n. ~/.session\n{script}\n{{ export -p; echo "cd $PWD"; }} >~/.session'
        done = subprocess.run([*self.enter, "bash", "-euo", "pipefail", "-c", session], stdin=subprocess.DEVNULL, text=True,
                              env={"PATH": PATH, "HOME": str(self.home)}, capture_output=True, timeout=STUCK_S, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"{self.name}: exit code {done.returncode} of\n{script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def overlay(self, path: str) -> None:
        layer = f"{FOLDER}/{self.name}/layers{path}"
        self.run(f"mkdir -p {layer}/upper {layer}/work\n"
                 f"mount -t overlay overlay -o lowerdir={path},upperdir={layer}/upper,workdir={layer}/work {path}")


class Machine(Shell):
    def __init__(self, name: str, workstation: Shell) -> None:
        self.holder = subprocess.Popen(["unshare", "--net", "--mount", "--uts", "sh", "-c", "echo; exec sleep infinity"],
                                       stdout=subprocess.PIPE)
        # Until it prints, the holder may still be in the workstation's namespaces.
        assert self.holder.stdout and self.holder.stdout.readline()
        super().__init__(name, ["nsenter", f"--target={self.holder.pid}", "--net", "--mount", "--uts"])
        self.member: subprocess.Popen[bytes] | None = None
        self.is_ready = False
        self.notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notify.bind(f"{FOLDER}/{name}/notify")
        self.notify.settimeout(0.2)
        os.chmod(self.notify.getsockname(), 0o666)
        self.overlay("/etc")
        workstation.run(f"ip link add name {name} up master switch type veth peer name eth0 netns {self.holder.pid}")
        self.run(f"""hostname {name}
            for folder in /var /usr/local/bin; do mount -t tmpfs -o mode=755 tmpfs $folder; done
            mount --bind {FOLDER}/hosts /etc/hosts
            ip link set lo up; ip link set eth0 up; ip address add {ADDRESSES[name]}/24 dev eth0""")

    def follow(self, block: str) -> None:
        pending: list[str] = []
        for line in block.splitlines():
            if line.startswith("systemctl "):
                self.run("\n".join(pending))
                pending.clear()
                self.systemctl(line.removeprefix("systemctl "))
            else:
                pending.append(line)
        self.run("\n".join(pending))

    def systemctl(self, arguments: str) -> None:
        steps = {
            "daemon-reload": [self.verify_unit],
            "enable kuberaft": [self.enable],
            "start --no-block kuberaft": [self.start],
            "start kuberaft": [self.start, self.wait_ready],
            "stop kuberaft": [self.stop],
            "restart kuberaft": [self.stop, self.start, self.wait_ready],
        }
        for step in steps[arguments]:
            step()

    def verify_unit(self) -> None:
        # A misspelt key is only a warning.
        warnings = self.run(f"systemd-analyze verify {UNIT} 2>&1")
        if "kuberaft" in warnings:
            raise RuntimeError(warnings)

    def enable(self) -> None:
        self.run("systemctl --root=/ enable kuberaft; test -L /etc/systemd/system/multi-user.target.wants/kuberaft.service")

    def start(self) -> None:
        unit = configparser.ConfigParser(interpolation=None)
        unit.read_string(self.run(f"cat {UNIT}"))
        service = unit["Service"]
        assert service["Type"] == "notify"
        user = service["User"]
        self.run(f"install -d -o {user} -m {service['StateDirectoryMode']} /var/lib/{service['StateDirectory']}")
        as_user = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", "--no-new-privs"]
        # By default, the replacement of a member would take a minute.
        environment = {"PATH": PATH, "NOTIFY_SOCKET": self.notify.getsockname(), "KUBERAFT_REPLACE_AFTER": "5s"}
        with (FOLDER / f"{self.name}.log").open("ab") as log:
            self.member = subprocess.Popen([*self.enter, *as_user, *shlex.split(service["ExecStart"])], env=environment,
                                           stdout=log, stderr=log)
        self.is_ready = False

    def wait_ready(self) -> None:
        assert self.member
        until = time.monotonic() + STUCK_S
        while not self.is_ready:
            try:
                self.is_ready = b"READY=1" in self.notify.recv(1024)
            except TimeoutError:
                if self.member.poll() is not None or time.monotonic() > until:
                    raise RuntimeError(f"{self.name} does not become ready") from None

    def stop(self) -> None:
        assert self.member
        # Otherwise this process's notification would count for the next one.
        self.wait_ready()
        self.member.terminate()
        if code := self.member.wait(STUCK_S):
            raise RuntimeError(f"{self.name} stopped with exit code {code}")


def make_workstation(binary: str) -> Shell:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", FOLDER], check=True)
    (FOLDER / "hosts").write_text("".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))
    workstation = Shell("workstation", [])
    # The page copies the program seven times, so a small script stands in for the large debug build.
    workstation.run(f"""mount --bind {FOLDER}/hosts /etc/hosts
        ip link add name switch up type bridge; ip address add 192.0.2.254/24 dev switch
        touch {FOLDER}/kuberaft; mount --bind -o ro {shlex.quote(binary)} {FOLDER}/kuberaft
        mkdir -p checkout/target/dist; cd checkout; cp -r {shlex.quote(ROOT)}/systemd .
        printf '#!/bin/sh\\nexec {FOLDER}/kuberaft "$@"\\n' >target/dist/kuberaft; chmod +x target/dist/kuberaft""")
    return workstation


def follow(binary: str) -> None:
    workstation = make_workstation(binary)
    machines = [Machine(name, workstation) for name in ADDRESSES]
    on_each = [machine.follow for machine in machines]
    readers = {
        "Create the keys": [workstation.run],
        "Set up each machine": on_each,
        "Form the cluster": on_each[:1],
        "Connect": [workstation.run],
        "Change a setting": on_each,
        "Replace a member's data": on_each[:1],
    }
    blocks = list(shell_blocks(THREE_MACHINES))
    assert {section for section, _ in blocks} == set(readers), "the page's sections have changed"
    for section, block in blocks:
        for reader in readers[section]:
            reader(block)

    # A client without a certificate is refused, and the replaced member has the data and counts toward the quorum.
    workstation.run("if curl --fail --cacert ca.crt https://kv1:7001/v1/kv/greeting; then exit 1; fi")
    machines[2].stop()
    workstation.run("kuberaft get greeting --context prod --endpoints kv1:7001 | grep -x hello; kuberaft put greeting again")
    print(f"ok: {len(blocks)} blocks of {THREE_MACHINES}, on three machines")


def lacking() -> str | None:
    if os.geteuid() != 0:
        return "root"
    if missing := [tool for tool in TOOLS if not shutil.which(tool, path=PATH)]:
        return ", ".join(missing)
    if subprocess.run([*ISOLATED, "true"], check=False).returncode != 0:
        return "the right to create namespaces"
    return None


def main() -> None:
    match sys.argv[1:]:
        case ["--inside", binary] if os.getpid() == 1:
            os.umask(0o022)
            try:
                follow(binary)
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                logs = "".join(f"\n== {log.name}\n{log.read_text()[-3000:]}" for log in sorted(FOLDER.glob("*.log")))
                sys.exit(f"{error}{logs}")
        case [binary] if os.path.isfile(binary):
            if what := lacking():
                command = [f"{ROOT}/scripts/skip", THREE_MACHINES, f"needs {what}"]
            else:
                command = [*ISOLATED, sys.executable, __file__, "--inside", os.path.abspath(binary)]
            os.execvp(command[0], command)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
