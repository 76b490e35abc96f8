//! What the fuzz target `declaration` runs.

use super::AccessDocument;

/// Any text is a document or is refused with a reason.
pub(crate) fn document(data: &[u8]) {
    let declared = AccessDocument::parse(data).and_then(|document| document.with_secrets(|_| Ok(b"secret")));
    assert!(declared.err().is_none_or(|error| !error.to_string().is_empty()));
}

/// Inputs to begin with.
pub(crate) fn samples() -> Vec<Vec<u8>> {
    let yaml = "enabled: true
roles:
  - name: a
    permissions:
      - {prefix: /a/, access: readwrite}
      - {from: {base64: /w==}, access: read}
users:
  - &alice {name: alice, roles: [a, root], passwordSecret: {name: alice}}
serviceAccounts:
  - {namespace: a, name: app, roles: [a]}
quotas:
  - {name: a, prefix: /a/, maxBytes: 1MiB, maxKeys: 10}
";
    let json = r#"{"roles":[{"name":"a","permissions":[{"from":"a","to":"b","access":"write"}]}],"quotas":[{"name":"a","prefix":"a","maxBytes":1e6}]}"#;
    vec![yaml.into(), json.into()]
}
