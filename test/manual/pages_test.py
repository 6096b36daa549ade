"""An example that is missed, or wrong output that matches, would pass the check unnoticed."""

from pages import Page, matches

MARKDOWN = """# Title
Run `bin/ferricstore
health`, not `INFO`.

1. Indented:

   ```sh
   one \\
     --flag
   two
   ```

## Next
<!-- not run: needs a cloud -->
```sh
three
```

```
$ four
# Output
$ five
```

```yaml
six: 6
```
"""


def test_every_unmarked_example_is_forgotten_until_it_has_run() -> None:
    page = Page(MARKDOWN)
    page.section("Title")[2].has_run = True
    assert [(it.section, it.text, it.output) for it in page.forgotten()] == [
        ("Title", "bin/ferricstore health", None),
        ("Title", "one \\\n  --flag", None),
        ("Next", "four", "# Output\n"),
        ("Next", "five", ""),
        ("Next", "six: 6\n", None),
    ]


def test_only_an_ellipsis_matches_other_text() -> None:
    assert matches("OK\n…", "OK\nmore\nlines\n")
    assert not matches("OK", "OK\nmore")
    assert not matches("(integer) 2", "(integer) 3")
    assert not matches("", "an error")


def test_a_status_may_differ_in_its_counters_but_not_its_version() -> None:
    shown = "leader  0.2.0  34709402  202  -  healthy  0.8 ms  ready"
    assert matches(shown, "leader 0.2.0 0061ccad-dirty 7 - healthy 12.5 ms ready")
    assert not matches(shown, shown.replace("0.2.0", "0.3.0"))
    assert not matches(shown, shown.replace("34709402", ""))
