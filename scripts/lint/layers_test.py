"""Shows that the layer check finds each kind of violation, and only those."""

import unittest

from layers import MAX_SERVER_METHODS, core_violations, violations

CRATE = {
    "lib.rs": "pub use features::{feed::Reader, tier};",
    "store/mod.rs": "pub struct Core;",
    "features/feed/mod.rs": "impl Core {\n    pub(crate) fn read_feed(&self) {}\n}\n",
}


def found(name, text):
    return list(violations(["store", "features"], CRATE | {name: text}))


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


def server_with(methods):
    return "impl Server {\n" + "    pub(crate) fn method(&self) {}\n" * methods + "}\n"


class Core(unittest.TestCase):
    def test_a_feature_in_the_executor_scripts_or_forwarding_is_found(self):
        for name, text in [
            ("execution/executor/batch.rs", "server.search().limits_writes()"),
            ("execution/executor/resume.rs", "use crate::state::feed;"),
            ("execution/scripts/host.rs", "server.node.migration.view"),
            ("execution/executor/input.rs", "session.exporting.stream"),
            ("node/forward/scatter.rs", "Spread::Shared(Merge::Search)"),
            ("node/forward/mod.rs", "mod merge_search;"),
        ]:
            (problem,) = core_violations({name: text})
            self.assertIn(f"{name} names a feature", problem)

    def test_routing_by_a_name_is_found(self):
        for text in [
            'entry.command.name.starts_with("wait")',
            'entry.command.group == "server"',
            'matches!(entry.command.name, "subscribe")',
            "match entry.full_name.as_str() {}",
        ]:
            (problem,) = core_violations({"node/forward/mod.rs": text})
            self.assertIn("tests a command's name", problem)

    def test_a_feature_may_not_add_methods_to_the_server(self):
        problems = list(core_violations({"features/feed.rs": server_with(1)}))
        self.assertEqual(problems, ["features/feed.rs adds methods to Server"])

    def test_methods_of_the_server_are_counted_over_all_files(self):
        files = {"node/gate.rs": server_with(MAX_SERVER_METHODS)}
        self.assertEqual(list(core_violations(files)), [])
        (problem,) = core_violations(files | {"startup/mod.rs": server_with(1)})
        self.assertIn(f"{MAX_SERVER_METHODS + 1} methods", problem)

    def test_similar_words_and_other_layers_are_allowed(self):
        text = "decoder.feed(bytes); keys.binary_search(key); let is_searching = true; // search"
        files = {"execution/cold.rs": text, "commands/info.rs": "server.search()"}
        self.assertEqual(list(core_violations(files)), [])


if __name__ == "__main__":
    unittest.main()
