//! The settings from their keys to a header.

use serde_json::json;
use sextant_client_config::{Authorization, CLIENT, HTTP, Secret};

#[test]
fn every_form_gives_its_header_and_shows_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("f"), "\u{feff}hunter2\r\n").unwrap();
    for (keys, expected) in [
        (json!({"basic_auth": {"username": "u", "password": "hunter2"}}), "Basic dTpodW50ZXIy"),
        (json!({"authorization": {"type": " Token ", "credentials_file": "f"}}), "Token hunter2"),
        (json!({"basic_auth": null, "bearer_token": "hunter2"}), "Bearer hunter2"),
        (json!({"bearer_token": "hunter2é"}), "Bearer hunter2é"),
    ] {
        let section = HTTP.load(keys).unwrap();
        let found =
            Authorization::of::<()>(&section, |s, key| Ok(Secret::of(s, key, |p| dir.path().join(p))));
        let header = found.clone().unwrap().unwrap().header().unwrap();
        assert_eq!(header, expected);
        assert!(!format!("{section:?} {found:?} {header:?}").contains("hunter2"));
    }
}

#[test]
fn a_lenient_load_names_unknown_keys_without_their_values() {
    let keys = json!({"sigv4": null, "tls_config": {"key:hunter2": 1, "ca_ref": "a", "min_version": "x"}});
    assert!(CLIENT.load(&keys).is_err());
    let section = CLIENT.load_leniently(&keys).unwrap();
    assert_eq!(section.unsupported().count(), 0);
    assert_eq!(Vec::from_iter(section.nested("tls_config").unsupported()), ["key", "ca_ref"]);
}
