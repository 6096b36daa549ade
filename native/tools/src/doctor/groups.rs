//! Checks the settings of a node whose cluster has several groups.

use std::path::Path;

use ferric_config::{Settings, Value};
use ferric_engine::io::{Backend, open_backend};
use ferric_server::groups::describe_directory;

use super::finding::Finding;

pub(super) fn examine(settings: &Settings, data: &Path) -> Option<Finding> {
    settings.cluster.as_ref()?;
    let found = describe_directory(&open_backend(Backend::Posix).ok()?, data)?;
    Some(Finding::new("group", found).advise_if(
        *settings.get("cluster-bootstrap") == Value::Bool(true),
        "Without its volumes, this group would form a new cluster that may answer for all slots.\n\
         Set FERRICSTORE_CLUSTER_BOOTSTRAP=off on every node.",
    ))
}

#[cfg(test)]
mod tests {
    use ferric_config::Environment;
    use ferric_server::config::startup;
    use ferric_test_support::TempDir;

    use super::*;
    use crate::doctor::finding::Severity;

    #[test]
    fn a_node_of_one_of_several_groups_is_asked_not_to_bootstrap() {
        let data = TempDir::new();
        let severity = |bootstrap: &str| {
            let node = "a@127.0.0.1";
            let variables =
                [("NODE_NAME", node), ("CLUSTER_NODES", node), ("CLUSTER_BOOTSTRAP", bootstrap)];
            let variables = variables.map(|(name, it)| (format!("FERRICSTORE_{name}"), it.into()));
            let settings = startup::load(&Environment::new(variables)).expect("valid");
            examine(&settings, data.path()).map(|finding| finding.severity)
        };
        assert_eq!(severity("on"), None);
        std::fs::write(data.path().join("groups.txt"), "group 0\n").expect("written");
        assert_eq!([severity("on"), severity("off")], [Severity::Advice, Severity::Good].map(Some));
    }
}
