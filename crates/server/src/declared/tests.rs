//! Documents as people write them, and their mistakes.

use super::*;

fn declare(text: &str) -> Result<AccessDeclaration, DocumentError> {
    let resolved = AccessDocument::parse(text.as_bytes())?.with_secrets(|SecretKey { name, key }| {
        if key == "password" {
            Ok(b"sesame\r\n")
        } else {
            Err(PasswordError::NoKey { secret: name.clone(), key: key.clone() })
        }
    })?;
    resolved.unread.into_values().next().map_or(Ok(resolved.declaration), Err)
}

#[test]
fn a_document_becomes_roles_users_and_quotas() {
    let yaml = String::from_utf8(fuzzing::samples().remove(0)).unwrap();
    let declared = declare(&yaml).unwrap();
    let users: Vec<_> = declared
        .users
        .iter()
        .map(|user| (&*user.name, user.password.as_ref().map(Password::expose)))
        .collect();
    assert_eq!(users, [("alice", Some("sesame")), ("system:serviceaccount:a:app", None)]);
    assert_eq!(declared.quotas, [QuotaLimits::new("a", b"/a/", Some(1 << 20), Some(10))]);
    assert!(declare(&format!("\u{feff}{}", yaml.replace('\n', "\r\n"))).unwrap() == declared);
    assert!(declare("{}").unwrap() == AccessDeclaration::default());
}

#[test]
fn a_mistake_is_named_and_no_password_is_quoted() {
    for (text, expected) in [
        ("", "it is empty"),
        ("# only a comment\n", "it is empty"),
        ("role: []", "unknown field `role`"),
        ("users:\n  - name: a\n    password: sesame", "unknown field `password`"),
        ("users: [{name: a}, {name: a}]", "user \"a\" is declared twice"),
        ("users: []\nusers: []", "duplicate"),
        ("{}\n---\nusers: []", "multiple"),
        (
            "roles: [{name: team}]\nusers: [{name: a, roles: [taem]}]",
            "role \"taem\" is not declared; did you mean \"team\"?",
        ),
        ("roles: [{name: root}]", "built in"),
        (
            "roles: [{name: a, permissions: [{access: read}]}]",
            "role \"a\": a permission needs exactly one of",
        ),
        (
            "roles: [{name: a, permissions: [{access: read, prefix: }]}]",
            "role \"a\": a permission needs exactly one of",
        ),
        ("roles: [{name: a, permissions: [{access: read, from: b, to: a}]}]", "must sort after"),
        ("roles: [{name: a, permissions: [{access: all, key: a}]}]", "unknown variant `all`"),
        ("users: [{name: a, passwordSecret: {name: s, key: pw}}]", "user \"a\": Secret s has no key `pw`"),
        ("users: [{name: a, passwordFile: f}]", "use `passwordSecret`"),
        ("serviceAccounts: [{namespace: 'a:b', name: c}]", "not a valid Kubernetes name"),
        ("quotas: [{name: a, prefix: a, maxBytes: lots}]", "not a size"),
        ("quotas: [{name: a, prefix: a}]", "a byte or key limit"),
        (
            "quotas: [{name: a, prefix: a, maxKeys: 1}, {name: b, prefix: ab, maxKeys: 1}]",
            "overlaps that of quota \"a\"",
        ),
    ] {
        let error = declare(text).err().unwrap_or_else(|| panic!("accepted: {text}")).to_string();
        assert!(error.contains(expected) && !error.contains("sesame"), "{text}: {error}");
    }
}
