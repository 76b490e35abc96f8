//! Fills in what older members leave out of their responses.
//!
//! This is the only code that decides by the text of a kuberaft message. The texts are those of released programs, so they never
//! change, whatever today's members say.

/// Returns the `reason` of a problem for which an older member sends only this `detail`.
pub(super) fn reason(detail: &str) -> Option<&'static str> {
    (detail == "authentication is enabled, and the request has no credentials")
        .then_some(super::NO_CREDENTIALS)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::client::wire::{NO_CREDENTIALS, Problem};

    fn reason_of(detail: &str, reason: &Value) -> Option<String> {
        let document = json!({
            "type": "about:blank", "title": "Unauthorized", "status": 401, "code": "unauthenticated",
            "detail": detail, "reason": reason,
        });
        let (head, ()) = hyper::Response::new(()).into_parts();
        Problem::parse(&head, document.to_string().as_bytes()).unwrap().reason.map(String::from)
    }

    #[test]
    fn missing_credentials_have_one_reason_at_members_of_any_version() {
        let old = "authentication is enabled, and the request has no credentials";
        assert_eq!(reason_of(old, &Value::Null).as_deref(), Some(NO_CREDENTIALS));
        assert_eq!(reason_of("in other words", &json!("no_credentials")).as_deref(), Some(NO_CREDENTIALS));
        assert_eq!(reason_of("invalid token", &Value::Null), None);
    }
}
