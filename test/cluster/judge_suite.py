"""Judges a JUnit report: every test that ran must pass, unless a page lists it as an exception.

The page has the form that compare_suites.py reads. An exception that passes fails the check too.
"""

import sys
from collections import Counter
from fnmatch import fnmatch
from xml.etree import ElementTree

from compare_suites import exceptions


def main(report, page):
    patterns, counts = exceptions(page), Counter()
    for case in ElementTree.parse(report).iter("testcase"):
        name = case.get("name")
        is_listed = any(fnmatch(name.split("[")[0], pattern) for pattern in patterns)
        problems = [it.get("message", "") for it in case if it.tag in ("failure", "error")]
        if case.find("skipped") is not None:
            counts["skipped"] += 1
        elif bool(problems) == is_listed:
            counts["listed" if is_listed else "passed"] += 1
        else:
            counts["failed"] += 1
            reason = problems[0][:200] if problems else "no longer an exception"
            print(f"{case.get('classname')}::{name}: {reason}")
    print(f"{counts['listed']} are listed exceptions, and the suite skips {counts['skipped']}")
    print(f"{counts['passed']} passed, {counts['failed']} failed")
    return 0 if counts["passed"] and not counts["failed"] else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
