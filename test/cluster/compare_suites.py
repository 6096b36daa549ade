"""Compares two JUnit reports: every test that passes in the first must pass in the second.

A third argument names a page whose tables list exceptions in their first column, as `test_name` or
`test_prefix*`. An exception that no longer applies to any test fails the comparison too.
"""

import re
import sys
from fnmatch import fnmatch
from xml.etree import ElementTree


def results(path):
    """Why each test did not pass, or None."""
    found = {}
    for case in ElementTree.parse(path).iter("testcase"):
        reasons = [it.get("message", it.tag) for it in case if it.tag in ("failure", "error", "skipped")]
        found[f"{case.get('classname')}::{case.get('name')}"] = reasons[0] if reasons else None
    return found


def exceptions(path):
    with open(path, encoding="utf-8") as page:
        cells = [line.split("|")[1] for line in page if line.startswith("| `test_")]
    return re.findall(r"`(test_[\w*]+)`", " ".join(cells))


def main(reference_path, tested_path, page=None):
    reference, tested = results(reference_path), results(tested_path)
    passed = [name for name, reason in reference.items() if reason is None]
    differing = [name for name in passed if tested.get(name, "not run") is not None]
    explained, unused = set(), []
    for pattern in exceptions(page) if page else []:
        matching = {name for name in differing if fnmatch(name.split("[")[0], f"*::{pattern}")}
        explained |= matching
        if not matching:
            unused.append(pattern)
            print(f"no longer an exception: {pattern}")
    failed = [name for name in differing if name not in explained]
    for name in failed:
        print(f"passes only on the reference: {name}: {tested.get(name, 'not run')[:200]}")
    if page:
        print(f"{len(passed)} pass on the reference, {len(explained)} are documented exceptions")
    print(f"{len(passed) - len(differing)} passed, {len(failed)} failed")
    # A suite that could not run at all would agree with itself.
    return 0 if passed and not failed and not unused else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
