//! `~` in paths. A shell expands it only at the start of a word: not in `--data-dir=~/kv`, a unit file or a TOML file.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Command;
use clap::builder::{PathBufValueParser, TypedValueParser};

/// Has every path argument of `command` and its subcommands expand `~` to `home`, the value of `HOME`.
#[must_use]
pub fn expand_home_in_paths(command: Command, home: Option<&OsString>) -> Command {
    let command = command.mut_args(|argument| {
        if argument.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
            return argument;
        }
        argument.value_parser(parser(home))
    });
    command.mut_subcommands(|command| expand_home_in_paths(command, home))
}

/// Returns a parser of paths that expands `~` to `home`.
pub(super) fn parser(home: Option<&OsString>) -> impl TypedValueParser<Value = PathBuf> + use<> {
    let home = home.filter(|home| !home.is_empty()).map(PathBuf::from);
    PathBufValueParser::new().try_map(move |path| expand(path, home.as_deref()))
}

fn expand(path: PathBuf, home: Option<&Path>) -> Result<PathBuf, &'static str> {
    let mut components = path.components();
    let first = components.next().and_then(|first| first.as_os_str().to_str()).unwrap_or_default();
    let rest = components.as_path();
    let is_home = matches!(first, "~" | "$HOME" | "${HOME}");
    let is_home_of_other = first.starts_with('~') && !rest.as_os_str().is_empty();
    // A node whose data is in a folder that is really called `~` must not start empty somewhere else.
    if !(is_home || is_home_of_other) || path.exists() {
        return Ok(path);
    }
    if !is_home {
        return Err("another user's home directory is not expanded: use the full path");
    }
    home.map(|home| home.join(rest)).ok_or("HOME is not set: use the full path")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_tilde_is_the_home_folder() {
        let expanded = |path: &str| expand(path.into(), Some(Path::new("/home/a")));
        for (path, full) in [("~/kv", "/home/a/kv"), ("~", "/home/a"), ("$HOME/a/b", "/home/a/a/b")] {
            assert_eq!(expanded(path), Ok(full.into()));
        }
        for path in ["./~/kv", "/~/kv", "~backup", "kv~", "-"] {
            assert_eq!(expanded(path), Ok(path.into()));
        }
        assert!(expanded("~other/kv").unwrap_err().contains("full path"));
        assert!(expand("~/kv".into(), None).unwrap_err().contains("HOME is not set"));
    }
}
