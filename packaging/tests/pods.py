"""Runs the pods of `kubernetes.yaml` as local processes, in the kubelet's place.

Bubblewrap gives each process the manifest's user, variables, arguments and mounts on a read-only
root. A private hosts file stands for the headless Service. Every start gets a new loopback address,
which replaces 0.0.0.0 in the configuration.
"""

import http.client
import itertools
import json
import os
import re
import signal
import ssl
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

PACKAGING = Path(__file__).parent.parent
MANIFEST = PACKAGING / "kubernetes.yaml"
MANIFESTS = [MANIFEST, *PACKAGING.glob("kubernetes-*.yaml")]
OBJECTS = [one for file in MANIFESTS for one in yaml.safe_load_all(file.read_text())]
STATEFUL_SET = next(one for one in OBJECTS if one["kind"] == "StatefulSet")["spec"]
POD = STATEFUL_SET["template"]["spec"]
CONTAINER = POD["containers"][0]
CRON_JOB = next(one for one in OBJECTS if one["kind"] == "CronJob")["spec"]
JOB_TEMPLATE = CRON_JOB["jobTemplate"]["spec"]["template"]
NAMESPACE = "shop"
WORKDIR = "/var/lib/holdfast"
DOMAIN = f"{STATEFUL_SET['serviceName']}.{NAMESPACE}.svc"
BINARY = Path(os.environ.get("BINARY", "target/release/holdfast")).resolve()


def url(pod: int) -> str:
    return f"https://holdfast-{pod}.{DOMAIN}:7101"


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda used: variables[used[1]], text)


def environment(name: str, container: Any) -> dict[str, str]:
    fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
    image = (PACKAGING.parent / "Containerfile").read_text()
    variables: dict[str, str] = dict(re.findall(r"(HOLDFAST_\w+)=(\S+)", image))
    for entry in container.get("env", []):
        value = entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[entry["name"]] = expand(value, variables)
    return variables


@dataclass
class Running:
    sandbox: subprocess.Popen[bytes]
    pid: int
    address: str


class Pods:
    """The pods of one StatefulSet, by ordinal."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.running: dict[int, Running] = {}
        network = f"127.{1 + os.getpid() // 256 % 250}.{os.getpid() % 256}"
        self.addresses = (f"{network}.{host}" for host in itertools.count(1))
        (root / "nsswitch.conf").write_text("hosts: files\n")
        (root / "hosts").touch()
        config = next(one for one in OBJECTS if one["kind"] == "ConfigMap")
        self.project("config", config["data"])

    def project(self, volume: str, files: dict[str, str]) -> None:
        """Fills a Secret's or ConfigMap's volume as the kubelet does: by swapping one link."""
        folder = self.root / volume
        folder.mkdir(exist_ok=True)
        version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
        for name, text in files.items():
            (version / name).write_text(text)
            (version / name).chmod(0o440)
            if not (folder / name).is_symlink():
                (folder / name).symlink_to(f"..data/{name}")
        (folder / "..next").symlink_to(version.name)
        (folder / "..next").replace(folder / "..data")

    def claim(self, pod: int) -> Path:
        return self.root / f"claim-data-holdfast-{pod}"

    def sandbox(self, pod: int) -> list[str]:
        volumes = {one["name"]: self.root / one["name"] for one in POD["volumes"]}
        return self.confine(f"holdfast-{pod}", POD, CONTAINER, {**volumes, "data": self.claim(pod)})

    def confine(self, pod: str, spec: Any, container: Any, volumes: dict[str, Path]) -> list[str]:
        line: list[object] = ["bwrap", "--die-with-parent", "--clearenv", "--cap-drop", "ALL"]
        line += ["--unshare-user", "--uid", spec["securityContext"]["runAsUser"], "--dev", "/dev"]
        line += ["--ro-bind", BINARY, "/holdfast"]
        for path in ("/usr", "/lib", "/lib64", "/proc"):
            line += ["--ro-bind-try", path, path]
        for name in ("hosts", "nsswitch.conf"):
            line += ["--ro-bind", self.root / name, f"/etc/{name}"]
        line += ["--dir", WORKDIR, "--chdir", WORKDIR]
        for mount in container["volumeMounts"]:
            bind = "--ro-bind" if mount.get("readOnly") else "--bind"
            line += [bind, volumes[mount["name"]], mount["mountPath"]]
        for name, value in environment(pod, container).items():
            line += ["--setenv", name, value]
        return [*map(str, line), "--remount-ro", "/"]

    def start(self, pod: int) -> None:
        (self.claim(pod) / "lost+found").mkdir(parents=True, exist_ok=True)
        address = next(self.addresses)
        settings = [f"http.listen={address}:7101", f"peer.listen={address}:7201"]
        settings += ["log.ballast_bytes=0", "log.segment_bytes=4194304"]
        serve = [*CONTAINER["args"], "--stop-delay-ms=0", *(f"--set={one}" for one in settings)]
        reader, writer = os.pipe()
        line = [*self.sandbox(pod), "--info-fd", str(writer), "/holdfast", *serve]
        sandbox = subprocess.Popen(line, pass_fds=[writer])
        os.close(writer)
        with open(reader) as info:
            self.running[pod] = Running(sandbox, json.load(info)["child-pid"], address)
        self.publish()

    def stop(self, pod: int, how: signal.Signals = signal.SIGTERM) -> int:
        running = self.running.pop(pod)
        if running.sandbox.poll() is None:
            os.kill(running.pid, how)
        code = running.sandbox.wait(POD["terminationGracePeriodSeconds"])
        self.publish()
        return code

    def publish(self) -> None:
        lines = (f"{one.address} holdfast-{pod}.{DOMAIN}\n" for pod, one in self.running.items())
        (self.root / "hosts").write_text("".join(lines))

    def passes(self, pod: int, probe: str) -> bool:
        """Runs the manifest's probe. Like the kubelet, it has no token and checks no name."""
        request = CONTAINER[probe]["httpGet"]
        assert request["scheme"] == "HTTPS"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.root / "tls/ca.crt")
        context.check_hostname = False
        address = self.running[pod].address
        link = http.client.HTTPSConnection(address, request["port"], timeout=10, context=context)
        try:
            link.request("GET", request["path"])
            return link.getresponse().status == 200
        except OSError:
            return False
        finally:
            link.close()

    def exec(self, pod: int, command: str, code: int = 0) -> Any:
        """Runs `holdfast` as `kubectl exec` would, expects an exit code, and returns the JSON."""
        line = [*self.sandbox(pod), "/holdfast", "--json", "--timeout-ms=30000", *command.split()]
        done = subprocess.run(line, capture_output=True, text=True, timeout=120)
        assert done.returncode == code, f"{command}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def run_job(self) -> dict[str, int]:
        """Runs the CronJob's containers in order until one fails. Returns their exit codes."""
        spec = JOB_TEMPLATE["spec"]
        volumes = {one["name"]: self.job_volume(one) for one in spec["volumes"]}
        codes = {}
        for container in spec["initContainers"] + spec["containers"]:
            sandbox = self.confine("holdfast-backup-1", spec, container, volumes)
            done = subprocess.run([*sandbox, "/holdfast", *container["args"]], timeout=120)
            codes[container["name"]] = done.returncode
            if done.returncode != 0:
                break
        return codes

    def bucket_command(self, name: str, secret: dict[str, str]) -> list[str]:
        """Returns the command of a workload that takes variables from the bucket's Secret."""
        [spec] = (one["spec"] for one in OBJECTS if one["metadata"]["name"] == name)
        spec = (spec["jobTemplate"]["spec"] if "jobTemplate" in spec else spec)["template"]["spec"]
        [container] = spec["containers"]
        assert container["envFrom"] == [{"secretRef": {"name": "holdfast-bucket"}}]
        env = [{"name": key, "value": value} for key, value in secret.items()] + container["env"]
        volumes = {one["name"]: self.job_volume(one) for one in spec["volumes"]}
        sandbox = self.confine(name, spec, container | {"env": env}, volumes)
        return [*sandbox, "/holdfast", *(expand(word, secret) for word in container["args"])]

    def job_volume(self, volume: Any) -> Path:
        """Returns an empty folder, a claim, or a copy of the chosen keys of a Secret."""
        if "emptyDir" in volume:
            return Path(tempfile.mkdtemp(dir=self.root))
        if claim := volume.get("persistentVolumeClaim", {}).get("claimName"):
            declared = [one for one in OBJECTS if one["kind"] == "PersistentVolumeClaim"]
            assert claim in [one["metadata"]["name"] for one in declared]
            folder = self.root / f"claim-{claim}"
            (folder / "lost+found").mkdir(parents=True, exist_ok=True)
            return folder
        secret = self.root / volume["secret"]["secretName"].removeprefix("holdfast-")
        if "items" not in volume["secret"]:
            return Path(secret)
        files = {
            one["path"]: (secret / one["key"]).read_text() for one in volume["secret"]["items"]
        }
        self.project(volume["name"], files)
        return Path(self.root, volume["name"])
