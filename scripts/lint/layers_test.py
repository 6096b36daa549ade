"""Shows that the layer check finds each kind of violation, and only those."""

import unittest

from layers import violations

CRATE = {
    "lib.rs": "pub use features::{feed::Reader, tier};",
    "store/mod.rs": "pub struct Core;",
    "features/feed/mod.rs": "impl Core {\n    pub(crate) fn read_feed(&self) {}\n}\n",
}


def found(name, text, layers="store features", order=""):
    return list(violations(layers.split(), order.split(), CRATE | {name: text}))


class Layers(unittest.TestCase):
    def test_upward_imports_are_found_in_every_spelling(self):
        for text in [
            "use crate::features::feed::Reader;",
            "use crate::{store::Core, features::{feed::{Reader}}};",
            "use crate::Reader;",
            "fn read() { super::super::features::feed::Reader::new(); }",
        ]:
            (problem,) = found("store/read.rs", text)
            self.assertIn("store/read.rs uses features::feed::Reader", problem)

    def test_a_call_of_a_method_that_a_higher_layer_adds_is_found(self):
        problems = found("store/read.rs", "fn read(core: &Core) { core.read_feed() }")
        self.assertEqual(problems, ["store/read.rs calls read_feed() of features::feed"])

    def test_features_may_not_use_each_other(self):
        problems = found("features/tier.rs", "use super::feed::Reader;")
        self.assertEqual(problems, ["features/tier.rs uses features::feed::Reader"])

    def test_a_file_outside_the_layers_is_found(self):
        self.assertEqual(found("helpers.rs", ""), ["helpers.rs is in no layer"])

    def test_downward_imports_comments_strings_and_tests_are_allowed(self):
        self.assertEqual(found("features/feed/source.rs", "use crate::store::Core;"), [])
        self.assertEqual(found("store/tests.rs", "use crate::Reader;"), [])
        text = '// crate::Reader\nconst A: &str = "crate::Reader";\n'
        text += "#[cfg(test)]\nmod tests {\n    use crate::Reader;\n}\n"
        self.assertEqual(found("store/read.rs", text), [])

    def test_a_feature_may_use_only_those_before_it(self):
        text = "use super::feed::Reader;"
        self.assertEqual(found("features/tier.rs", text, order="feed tier"), [])
        self.assertEqual(len(found("features/tier.rs", text, order="tier feed")), 1)

    def test_folders_without_a_name_form_one_layer(self):
        self.assertEqual(found("acl.rs", "use crate::clients::Client;", "store *"), [])
        problems = found("store/read.rs", "use crate::acl::Acl;", "store *")
        self.assertEqual(problems, ["store/read.rs uses acl::Acl"])

    def test_routing_by_a_name_is_found(self):
        for text in [
            'entry.command.name.starts_with("wait")',
            'entry.command.group == "server"',
            'matches!(entry.command.name, "subscribe")',
            "match entry.full_name.as_str() {}",
        ]:
            (problem,) = found("node/forward/mod.rs", text, "node store features")
            self.assertIn("tests a command's name", problem)


if __name__ == "__main__":
    unittest.main()
