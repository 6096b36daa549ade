"""Checks that a store with default options leaves its application enough memory. The application
takes 300 MiB, before or after it fills the store, in a control group of 512 MiB. A third scene
checks that stopped stores keep no memory.

  scripts/check embedded-memory [application-first | store-first | stops]...

Exits with status 77 if it cannot create a control group.
"""

import os
from pathlib import Path

import pytest
from control_group import memory_limit
from support import run

APPLICATION = Path(__file__).with_name("embedded.exs")
SCENE_TIMEOUT_S = 900


@pytest.mark.parametrize("scene", ["application_first", "store_first", "stops"])
def test_the_program_keeps_its_memory(release, tmp_path, scene):
    env = os.environ | {"SCENE": scene.replace("_", "-"), "FERRICSTORE_THREADS": "2"}
    env["FERRICSTORE_DATA_DIR"] = str(tmp_path / "data")
    with memory_limit(512) as group:
        command = group.command(release, "eval", f"Code.eval_file(~s({APPLICATION}))")
        print(run(*command, env=env, timeout_s=SCENE_TIMEOUT_S))
