"""Checks that the Compose files work with both Docker Compose and podman-compose 1.0. It needs no
containers; scripts/check images runs the files.
"""

import os
import re
from pathlib import Path

import pytest
from support import run

PATTERNS = ("docker-compose.yml", "deploy/compose-*.yml", "deploy/*/docker-compose.yml")
# podman-compose passes on ${NAME:-} and ${NAME:+text} literally, and cannot nest. Docker Compose
# warns about ${NAME} if that is not set.
PORTABLE = r"\$\$|\$\{\w+:?[-?][^$}\n]+\}"


@pytest.mark.parametrize("pattern", PATTERNS)
def test_substitutions_are_portable(pattern):
    files = list(Path().glob(pattern))
    assert files
    for file in files:
        rest = re.sub(rf"(?m)^\s*#.*|{PORTABLE}", "", file.read_text())
        advice = "write ${NAME:-default}, ${NAME:?message} or, for no default, ${NAME:- }"
        assert not re.findall(r".*\$.*", rest), f"{file}: {advice}"


def test_the_dockerfile_needs_no_buildkit():
    """Debian 12 has no buildx, without which Docker Compose cannot use BuildKit."""
    newer = r"(?m)^[^#\n]*(?:--(?:mount|chmod|link|network|security)\b|<<).*"
    assert not re.findall(newer, Path("Dockerfile").read_text())


@pytest.mark.parametrize(("value", "password"), [(" ", "none"), (" a b ", " a b ")])
def test_only_one_space_is_no_sentinel_password(tmp_path, value, password):
    program = tmp_path / "ferricstore"
    program.write_text("#!/bin/sh\nprintenv FERRICSTORE_SENTINEL_PASSWORD || echo none\n")
    program.chmod(0o755)
    env = {"FERRICSTORE_SENTINEL_PASSWORD": value, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    assert run("sh", "deploy/image/entrypoint", "version", env=env) == f"{password}\n"


def test_the_second_group_waits_to_be_added():
    """Nodes that list each other found a cluster."""
    text = Path("deploy/sharded/docker-compose.yml").read_text()
    balancer = Path("deploy/sharded/haproxy.cfg").read_text().splitlines()
    names = re.findall(r"_NODE_NAME: (\S+)", text)
    lists = [it.split(",") for it in re.findall(r"_CLUSTER_NODES: (\S+)", text)]
    first = lists[0]
    for name, listed in zip(names, lists, strict=True):
        host = name.partition("@")[2]
        assert name in listed
        assert f"  server {host} {host}" in balancer
        if name in first:
            assert listed == first, f"{name} lists other nodes than the first group"
        else:
            assert first[0] in listed, f"{name} would found its own cluster"
    later = " ".join(name for name in names if name not in first)
    assert f"cluster add-group --yes {later}\n" in text
