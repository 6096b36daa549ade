"""Tests the reference of errors on made-up sources."""

import pytest
from docs.errors import Entry, normalize, sections

TABLE = """
pub const UNAVAILABLE_CODES: [&str; 1] = ["OOM"];
own_errors! {
    Lost: UnknownOutcome,
        "ERR lost";
}
"""
LOST: Entry = {"starts": ["ERR lost"], "advice": "Look."}
FULL: Entry = {"starts": ["OOM index"], "advice": "Delete."}


def page(source: str, *entries: Entry) -> str:
    return "\n".join(sections(normalize(TABLE + source), list(entries)))


def test_an_error_has_its_whole_text_and_the_class_of_its_code() -> None:
    text = page('format!("OOM index {name} is \\\n    full")', LOST, FULL)
    assert "### OOM index … is full\n**Safe to retry.** Delete." in text


def test_an_error_without_advice_fails() -> None:
    with pytest.raises(SystemExit, match="ERR lost\n  OOM new one"):
        page('"OOM new one"')


def test_advice_without_an_error_fails() -> None:
    with pytest.raises(SystemExit, match="no error starts with 'OOM index'"):
        page('// "OOM index"', LOST, FULL)


def test_advice_cannot_make_an_unknown_outcome_safe() -> None:
    assert "Not safe" in page("", {**LOST, "retry": "Unavailable"})
