//! Which objects the operator would select.

use serde_json::{Value, json};
use sextant_config::yaml;

use super::{entry, prepare::selection_remark};

#[test]
fn an_object_that_the_operator_may_not_select_gets_a_remark() {
    let metadata = json!({"namespace": "shop", "name": "a", "labels": {"team": "a"}});
    let (_, object) = entry(&json!({"kind": "AlertmanagerConfig", "metadata": metadata}));
    for (spec, expected) in [
        ("{}", "no Alertmanager selects it"),
        ("alertmanagerConfigSelector: {matchLabels: {team: b}}", "no Alertmanager selects it"),
        ("alertmanagerConfigSelector: {matchLabels: {team: a}}", "None"),
        ("alertmanagerConfiguration: {name: a}", "None"),
        (
            "alertmanagerConfigSelector: {}\nalertmanagerConfigNamespaceSelector: {matchLabels: {a: b}}",
            "its namespace",
        ),
    ] {
        let spec: Value = yaml::from_str(spec).unwrap();
        let remark =
            selection_remark(&object, &[json!({"kind": "Alertmanager", "metadata": metadata, "spec": spec})]);
        assert!(format!("{remark:?}").contains(expected), "{spec}: {remark:?}");
    }
}
