"""Compares two JUnit reports: every test that passes in the first must pass in the second."""

import sys
from xml.etree import ElementTree


def results(path):
    """Why each test did not pass, or None."""
    found = {}
    for case in ElementTree.parse(path).iter("testcase"):
        reasons = [it.get("message", it.tag) for it in case if it.tag in ("failure", "error", "skipped")]
        found[f"{case.get('classname')}::{case.get('name')}"] = reasons[0] if reasons else None
    return found


def main(single_path, follower_path):
    single, follower = results(single_path), results(follower_path)
    passed = [name for name, reason in single.items() if reason is None]
    differing = [name for name in passed if follower.get(name, "not run") is not None]
    for name in differing:
        print(f"only on a single server: {name}: {follower.get(name, 'not run')[:200]}")
    print(f"{len(passed) - len(differing)} passed, {len(differing)} failed")
    # A suite that could not run at all would agree with itself.
    return 0 if passed and not differing else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
