"""The servers of `scripts/check migration` and its neighbors."""

import subprocess

import support
from support import Redis, Server, form_cluster, wait_until

# The default check copies gigabytes.
support.TIMEOUT_S = 600


class Source(Redis):
    def __init__(self, directory, program, options=(), password=None):
        super().__init__(program, f"{directory}/source", "--repl-diskless-sync-delay", 0)
        self.password = password
        self.command += ["--repl-backlog-size", "256mb"]
        self.command += [*options, *(["--requirepass", password] if password else [])]


class Node(Server):
    def __init__(self, directory, program, memory, number=0, **settings):
        super().__init__(program, f"{directory}/node{number}", max_memory=memory, **settings)

    def status(self):
        fields = self.client()("FERRICSTORE.FOLLOW", "STATUS") or []
        status = dict(zip(fields[::2], fields[1::2]))
        if status.get("state") == "stopped":
            raise SystemExit(f"the migration has stopped: {status['error']}")
        return status

    def peak_memory_mib(self):
        with open(f"/proc/{self.client().info('server')['process_id']}/status") as lines:
            return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("VmHWM"))


def certificate(directory):
    """One self-signed certificate serves as the authority and for both ends."""
    files = [f"{directory}/{name}.pem" for name in ("cert", "key")]
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    names = "-subj /CN=source -addext subjectAltName=IP:127.0.0.1"
    output = ["-out", files[0], "-keyout", files[1]]
    subprocess.run([*request.split(), *names.split(), *output], check=True, capture_output=True)
    return files


def cluster(directory, program, memory):
    # A busy machine must not cause an election.
    return form_cluster([Node(directory, program, memory, n, election_ms=3000) for n in range(3)])


def cut_over(source, target):
    """The guide's procedure, over a client of each. Returns when the target accepts writes."""
    source("CLIENT", "PAUSE", 1000 * support.TIMEOUT_S, "WRITE")
    offset = int(source.info("replication")["master_repl_offset"])

    def has_caught_up():
        info = target.info("replication")
        return info["master_link_status"] == "up" and int(info["slave_repl_offset"]) >= offset

    wait_until("the target has the source's last write", has_caught_up, interval=0.001)
    target("REPLICAOF", "NO", "ONE")
