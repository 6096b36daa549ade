"""Shows that the layer check finds each kind of violation, and only those."""

from layers import violations

CRATE = {
    "lib.rs": "pub use features::{feed::Reader, tier};",
    "store/mod.rs": "pub struct Core;",
    "features/feed/mod.rs": "impl Core {\n    pub(crate) fn read_feed(&self) {}\n}\n",
}


def found(name, text, layers="store features", order=""):
    return list(violations(layers.split(), order.split(), CRATE | {name: text}))


def test_upward_imports_are_found_in_every_spelling():
    for text in [
        "use crate::features::feed::Reader;",
        "use crate::{store::Core, features::{feed::{Reader}}};",
        "use crate::Reader;",
        "fn read() { super::super::features::feed::Reader::new(); }",
    ]:
        (problem,) = found("store/read.rs", text)
        assert "store/read.rs uses features::feed::Reader" in problem


def test_a_call_of_a_method_that_a_higher_layer_adds_is_found():
    problems = found("store/read.rs", "fn read(core: &Core) { core.read_feed() }")
    assert problems == ["store/read.rs calls read_feed() of features::feed"]


def test_features_may_not_use_each_other():
    problems = found("features/tier.rs", "use super::feed::Reader;")
    assert problems == ["features/tier.rs uses features::feed::Reader"]


def test_a_file_outside_the_layers_is_found():
    assert found("helpers.rs", "") == ["helpers.rs is in no layer"]


def test_downward_imports_comments_strings_and_tests_are_allowed():
    assert found("features/feed/source.rs", "use crate::store::Core;") == []
    assert found("store/tests.rs", "use crate::Reader;") == []
    text = '// crate::Reader\nconst A: &str = "crate::Reader";\n'
    text += "#[cfg(test)]\nmod tests {\n    use crate::Reader;\n}\n"
    assert found("store/read.rs", text) == []


def test_a_feature_may_use_only_those_before_it():
    text = "use super::feed::Reader;"
    assert found("features/tier.rs", text, order="feed tier") == []
    assert len(found("features/tier.rs", text, order="tier feed")) == 1


def test_folders_without_a_name_form_one_layer():
    assert found("acl.rs", "use crate::clients::Client;", "store *") == []
    problems = found("store/read.rs", "use crate::acl::Acl;", "store *")
    assert problems == ["store/read.rs uses acl::Acl"]


def test_routing_by_a_name_is_found():
    for text in [
        'entry.command.name.starts_with("wait")',
        'entry.command.group == "server"',
        'matches!(entry.command.name, "subscribe")',
        "match entry.full_name.as_str() {}",
    ]:
        (problem,) = found("node/forward/mod.rs", text, "node store features")
        assert "tests a command's name" in problem
