"""Isolated machines on a private network, and terminals in which examples are typed."""

import contextlib
import os
import pathlib
import re
import subprocess
import threading

from pages import Example, matches
from support import TIMEOUT_S, wait_until

CHECKOUT = pathlib.Path(__file__).resolve().parents[2]
RELEASE = CHECKOUT / "_build/prod/rel/ferricstore"
# Empty in a checkout without history.
PREVIOUS_RELEASE = os.environ.get("PREVIOUS_RELEASE", "")
BRIDGE = "manual"
PROMPT = re.compile(r"\[exit status (\d+)\]\n")


class Terminal:
    """A shell on a pseudo-terminal, because clients format their replies only for terminals."""

    def __init__(self, pid: str, log: pathlib.Path) -> None:
        self.log, self.offset = log, 0
        self.keyboard, device = os.openpty()
        # Commands arrive through a pipe, so that they are not echoed.
        script, self.script = os.pipe()
        enter = ["nsenter", "--target", pid, "--mount", "--net", "--pid", "--root", "--wd"]
        self.shell = subprocess.Popen(
            [*enter, "setsid", "--ctty", "bash", "-o", "pipefail", f"/dev/fd/{script}"],
            stdin=device,
            stdout=device,
            stderr=device,
            pass_fds=[script],
        )
        os.close(script)
        os.close(device)
        log.touch()
        threading.Thread(target=self.record, daemon=True).start()
        # Like an interactive shell, it outlives Ctrl-C.
        self.run("trap : INT")

    def record(self) -> None:
        # The read fails once the last process has closed the terminal.
        with self.log.open("ab", buffering=0) as log, contextlib.suppress(OSError):
            while output := os.read(self.keyboard, 65_536):
                log.write(output.replace(b"\r", b""))

    def output(self) -> str:
        """The output of the current command so far."""
        return self.log.read_text(errors="replace")[self.offset :]

    def start(self, command: Example | str) -> None:
        if isinstance(command, Example):
            print(f"  $ {command.text}", flush=True)
            command.has_run, command = True, command.text
        os.write(self.script, f'{command}\necho "[exit status $?]"\n'.encode())

    def wait(self) -> tuple[int, str]:
        """Returns the exit status and output of the current command."""
        prompt = wait_until(f"the command in {self.log} ends", lambda: PROMPT.search(self.output()))
        self.offset += prompt.end()
        return int(prompt[1]), prompt.string[: prompt.start()]

    def run(self, *commands: Example | str, status: int = 0) -> str:
        """Checks the status and the shown output of each command, and returns all output."""
        outputs = []
        for command in commands:
            self.start(command)
            actual, output = self.wait()
            assert actual == status, f"{command} has exited with {actual}:\n{output}"
            if isinstance(command, Example) and command.output is not None:
                assert matches(command.output, output), f"{command} has printed:\n{output}"
            outputs.append(output)
        return "".join(outputs).strip()

    def expect(self, command: Example | str, text: str, status: int = 0) -> None:
        output = self.run(command, status=status)
        assert text in output, f"{command} has not printed {text!r}:\n{output}"

    def poll(self, query: str) -> None:
        """Waits for the state in which a command without effects succeeds."""

        def succeeds() -> bool:
            self.start(query)
            return self.wait()[0] == 0

        wait_until(f"`{query}` succeeds in {self.log}", succeeds, interval=0.2)

    def serve(self, command: Example | str = "bin/ferricstore start") -> None:
        """Starts a server in the foreground, and returns when it is ready."""

        def is_ready() -> bool:
            output = self.output()
            assert not PROMPT.search(output), f"{command} has exited:\n{output}"
            return " is ready: " in output

        self.start(command)
        wait_until(f"the server in {self.log} is ready", is_ready)

    def interrupt(self) -> None:
        """Presses Ctrl-C, which must stop the server gracefully."""
        os.write(self.keyboard, b"\x03")
        status, output = self.wait()
        assert status == 0, f"the exit status after Ctrl-C is {status}:\n{output}"


class Machine:
    def __init__(self, root: pathlib.Path, address: str) -> None:
        self.root, self.address = root, address
        self.terminals: list[Terminal] = []
        isolate = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
        self.init = subprocess.Popen(
            [*isolate, CHECKOUT / "test/manual/boot", root, CHECKOUT, *shared_directories()],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.pid = self.init.stdout.readline().strip()
        assert self.pid, "the machine has not booted"
        ip(f"link add port{self.pid} up master {BRIDGE} type veth peer eth0 netns {self.pid}")
        self.terminal().run(f"ip address add {address}/24 dev eth0", "ip link set eth0 up")

    def terminal(self, directory: pathlib.Path | str = RELEASE) -> Terminal:
        terminal = Terminal(self.pid, self.root / f"terminal-{len(self.terminals)}.log")
        self.terminals.append(terminal)
        terminal.run(f"cd '{directory}'", "export RELEASE_TMP=/tmp/release TMPDIR=/tmp")
        return terminal

    def power_off(self) -> None:
        self.init.communicate(timeout=TIMEOUT_S)
        for terminal in self.terminals:
            terminal.shell.wait(TIMEOUT_S)


class Network:
    """The machines of one scenario. The caller must be in a network namespace of its own."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory
        self.machines: list[Machine] = []
        ip(f"link add {BRIDGE} up type bridge")

    def add_machine(self) -> Machine:
        address = f"10.0.0.{len(self.machines) + 1}"
        self.machines.append(Machine(self.directory / address, address))
        return self.machines[-1]

    def close(self) -> None:
        for machine in self.machines:
            machine.power_off()
        ip(f"link delete {BRIDGE}")


def shared_directories() -> list[str]:
    """Where toolchains and the previous release can be, besides the system's directories."""
    homes = [os.environ.get(name, "") for name in ("HOME", "CARGO_HOME", "RUSTUP_HOME")]
    return sorted({"/opt", PREVIOUS_RELEASE, *homes} - {"", "/"})


def ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True, timeout=TIMEOUT_S)
