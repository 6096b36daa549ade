"""Checks that deploy/seccomp.json means the same to every container engine. It needs no containers;
scripts/check images runs the server under the profile.

It reads the profile as Docker Engine 20.10 does, which ignores `defaultErrnoRet`. Its runtime,
runc, then answers ENOSYS only for calls whose number is above all that the profile names, and EPERM
for the others. But libraries fall back to an older call only after ENOSYS: with EPERM from
`clone3`, glibc cannot start a thread.
"""

import json
import re
import subprocess
from collections import Counter
from pathlib import Path

PROFILE = json.loads((Path(__file__).parents[2] / "deploy/seccomp.json").read_text())
RULES = PROFILE["syscalls"]
NAMES = [name for rule in RULES for name in rule["names"]]
LINUX_ENOSYS = 38


def system_calls() -> dict[str, int]:
    """The calls of this machine's architecture and their numbers, from the kernel's headers."""
    macros = subprocess.check_output(
        ["cc", "-E", "-dM", "-"], input="#include <asm/unistd.h>", text=True
    )
    found = re.findall(r"^#define __NR_(\w+) (\d+)$", macros, re.MULTILINE)
    # In the table that newer architectures share, these two are bounds and not calls.
    bounds = ("syscalls", "arch_specific_syscall")
    return {name: int(number) for name, number in found if name not in bounds}


def test_no_call_is_left_to_the_default_error() -> None:
    calls = system_calls()
    highest = max(number for name, number in calls.items() if name in NAMES)
    unnamed = [name for name, number in calls.items() if number < highest and name not in NAMES]
    assert unnamed == [], "allow these calls, or list them as refused"


def test_every_refusal_is_enosys() -> None:
    assert PROFILE["defaultAction"] == "SCMP_ACT_ERRNO"
    assert PROFILE["defaultErrnoRet"] == LINUX_ENOSYS
    for rule in RULES:
        if rule["action"] != "SCMP_ACT_ALLOW":
            assert rule["action"] == "SCMP_ACT_ERRNO"
            assert rule.get("errnoRet") == LINUX_ENOSYS


def test_no_call_has_two_rules() -> None:
    assert [name for name, count in Counter(NAMES).items() if count > 1] == []


def test_io_uring_is_allowed_and_namespaces_are_not() -> None:
    allowed = {
        name
        for rule in RULES
        if rule["action"] == "SCMP_ACT_ALLOW" and "args" not in rule
        for name in rule["names"]
    }
    assert {"io_uring_setup", "io_uring_enter", "io_uring_register"} <= allowed
    assert allowed & {"clone", "clone3", "unshare", "setns"} == set()
