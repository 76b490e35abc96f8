//! Keeps the password of a URL out of error messages, which end up in logs.

use std::ffi::OsString;

const HIDDEN: &str = "***";

/// Hides in `message` the passwords of URLs that the command line or the environment has, and those of any other URL.
pub(super) fn without_passwords(message: &str) -> String {
    hide(message, std::env::args_os().chain(std::env::vars_os().map(|(_, value)| value)))
}

fn hide(message: &str, inputs: impl Iterator<Item = OsString>) -> String {
    // The input shows where a password with spaces ends. The words of the message cover configuration files.
    let inputs = inputs.map(|input| input.to_string_lossy().into_owned());
    let mut message = message.to_owned();
    for text in inputs.chain(message.clone().split_whitespace().map(str::to_owned)) {
        for (user, password) in credentials(&text) {
            message = message.replace(&format!(":{password}@"), &format!(":{HIDDEN}@"));
            // A list of addresses is split at the commas of a password too, and the message names one of the parts.
            if let (Some((first, _)), Some((_, last))) = (password.split_once(','), password.rsplit_once(','))
            {
                message = message.replace(&format!("`{user}:{first}`"), &format!("`{user}:{HIDDEN}`"));
                message = message.replace(&format!("`{last}@"), &format!("`{HIDDEN}@"));
            }
        }
    }
    message
}

/// Returns the users and passwords in a list of `scheme://user:password@host`, or those of `user:password@host:port`.
fn credentials(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let has_scheme = text.contains("://");
    text.split("://").skip(has_scheme.into()).filter_map(move |rest| {
        let (credentials, host) = rest.rsplit_once('@')?;
        // Without a scheme, it could as well be a key or an image with its digest.
        let port = host.rsplit_once(':').map(|(_, port)| port.trim_end_matches(['/', '\'', '"', '`', ':']));
        let is_address = has_scheme || port.is_some_and(|port| port.parse::<u16>().is_ok());
        credentials.split_once(':').filter(|(_, password)| is_address && !password.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passwords_are_hidden() {
        for (input, shown) in [
            ("https://root:sesame@a:2379", "https://root:***@a:2379"),
            ("--follow=http://a:1,http://root:s, @/:e@b:2", "--follow=http://a:1,http://root:***@b:2"),
            ("root:sesame@a:2379", "root:***@a:2379"),
            ("s3://key:secret@bucket/path", "s3://key:***@bucket/path"),
            ("registry:5000/image@sha256:00ff", "registry:5000/image@sha256:00ff"),
            ("user:ann@example.org", "user:ann@example.org"),
        ] {
            let hidden = hide(&format!("invalid value '{input}'"), [input.into()].into_iter());
            assert_eq!(hidden, format!("invalid value '{shown}'"));
        }
        assert_eq!(hide("follow = \"http://u:pw@a:1\"", std::iter::empty()), "follow = \"http://u:***@a:1\"");
    }
}
