"""Tests paths.py on a made-up tree."""

from paths import missing, with_folders

SCRIPTS = ["scripts/bench", "scripts/check", "scripts/check.d/crash", "test/a/test_b_c.py"]
KNOWN = with_folders([*SCRIPTS, "test/search/peers.py", "examples/shop/test/a.exs"])


def missing_in(line: str, file: str = "scripts/run") -> list[str]:
    return list(missing(file, line, KNOWN))


def test_a_missing_path_is_reported_however_it_is_written() -> None:
    for line in "python3 test/a.py", '"$ROOT/test/a.py"', "(../test/a.py)", "See test/a.py.":
        assert missing_in(line) == ["test/a.py"], line


def test_files_and_folders_that_exist_pass() -> None:
    assert missing_in("`test/search/peers.py` is in test/search/.") == []


def test_the_start_of_a_name_passes_only_before_a_pattern() -> None:
    assert missing_in("test/search/pe*.py test/se$rest") == []
    assert missing_in("test/search/pe test/gone/*") == ["test/search/pe", "test/gone/"]


def test_a_path_may_be_relative_to_a_folder_above_the_file() -> None:
    assert missing_in("test/a.exs", "examples/shop/README.md") == []
    assert missing_in("test/a.exs", "README.md") == ["test/a.exs"]


def test_the_middle_of_another_path_is_ignored() -> None:
    assert missing_in("_build/test/lib https://example.com/docs/a") == []


def test_an_unknown_check_or_benchmark_is_reported() -> None:
    line = "scripts/check crash --seed 1 && scripts/check b-c && scripts/bench crash"
    assert missing_in(line) == ["scripts/bench.d/crash"]
