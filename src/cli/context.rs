//! `kuberaft context`: named connection settings, and how they become the flags of a command.
//!
//! A context never mixes with another choice of cluster, so its credentials go nowhere else by accident. The current context
//! applies only if no endpoints are given; one that is named applies in any case.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Subcommand};
use kuberaft_platform::input;
use kuberaft_types::internal::{Column, Table};
use serde::{Deserialize, Serialize};
use toml_edit::{DocumentMut, Item, TableLike};

use super::list::list;
use super::output::{AnswerFormat, Format};
use super::{CliError, endpoints, file, print};

/// The flags that a context can hold. Those of a group replace each other; the first group chooses the cluster.
const SETTINGS: [&[&str]; 6] = [
    &["endpoints", "kube"],
    &["user", "token-file"],
    &["tls-cert", "tls-key"],
    &["tls-ca"],
    &["tls-server-name"],
    &["peer-secret-file"],
];

/// The commands below `context`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// Save connection settings under a name, replacing any that it had
    Set {
        /// The name of the context
        name: String,
        #[command(flatten)]
        settings: Box<ConnectionSettings>,
    },
    /// Make a context the default for later commands
    Use {
        /// The name of the context
        name: String,
    },
    /// Stop using a context by default
    Unset,
    /// List the contexts; * marks the current one
    #[command(visible_alias = "ls")]
    List(AnswerFormat),
    /// Delete a context
    #[command(visible_alias = "rm")]
    Delete {
        /// The name of the context
        name: String,
    },
}

/// One context. Its keys in the file are the names of the flags.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct ConnectionSettings {
    /// Client addresses of the nodes
    #[arg(long, value_name = "HOST:PORT,…", required_unless_present = "kube", conflicts_with = "kube")]
    endpoints: Option<String>,
    /// Connect to the pods of this release through the Kubernetes API server
    #[arg(long, value_name = "[NAMESPACE/]STATEFULSET")]
    kube: Option<String>,
    /// Authenticate as this user. The password is not saved
    #[arg(long, value_name = "NAME", conflicts_with = "token_file")]
    user: Option<String>,
    /// Authenticate with the token in this file
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// CA certificates to trust (PEM)
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Name to expect in the server's certificate
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Authenticate as an administrator with the members' shared secret
    #[arg(long, value_name = "FILE")]
    peer_secret_file: Option<PathBuf>,
}

impl ConnectionSettings {
    /// Checks the settings, and makes their paths independent of the working directory.
    fn checked(mut self) -> Result<Self, CliError> {
        if self.user.as_ref().is_some_and(|user| user.contains(':')) {
            let advice = "pass only the name to --user, and set KUBERAFT_PASSWORD or type it at the prompt";
            return Err(CliError::Usage(format!("a context does not store passwords: {advice}")));
        }
        if let Some(Err(error)) = self.endpoints.as_deref().map(list(endpoints::parse)) {
            return Err(CliError::Usage(format!("invalid --endpoints: {error}")));
        }
        let Self { token_file, tls_ca, tls_cert, tls_key, peer_secret_file, .. } = &mut self;
        for path in [token_file, tls_ca, tls_cert, tls_key, peer_secret_file].into_iter().flatten() {
            // Not the canonical path: rotation replaces symbolic links.
            *path = std::path::absolute(&*path).map_err(|error| file::failed("resolve", path, &error))?;
        }
        Ok(self)
    }

    /// Returns each flag that is set, with its value.
    fn flags(&self) -> BTreeMap<String, String> {
        let table = toml::Table::try_from(self).unwrap_or_default();
        table.into_iter().filter_map(|(name, value)| Some((name, value.as_str()?.to_owned()))).collect()
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextFile {
    current: Option<String>,
    #[serde(default)]
    contexts: BTreeMap<String, ConnectionSettings>,
    /// The file as it was read, with its comments.
    #[serde(skip)]
    text: String,
}

/// Returns where the user's contexts are saved, or `None` without a home directory.
pub(super) fn file_path() -> Option<PathBuf> {
    let directory = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let config = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")))?;
    Some(config.join("kuberaft/contexts.toml"))
}

impl ContextFile {
    fn read(path: Option<&Path>) -> Result<Self, CliError> {
        let Some(path) = path else { return Ok(Self::default()) };
        let bytes = match input::small_file(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Vec::new()
            }
            // A service often inherits the `HOME` of another user.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && !path.exists() => Vec::new(),
            read => read.map_err(|error| file::failed("read", path, &error))?,
        };
        let text =
            input::text(&bytes).map_err(|error| CliError::Usage(format!("{} {error}", path.display())))?;
        let file: Self = toml::from_str(&text).map_err(|error| {
            CliError::Usage(format!("{}: {}", path.display(), kuberaft_server::config::explain_toml(&error)))
        })?;
        Ok(Self { text: String::from(&*text), ..file })
    }

    /// Returns the file's path, and its directory, which keeps other writers waiting while it is open.
    fn lock() -> Result<(PathBuf, File), CliError> {
        let no_home = "cannot save the contexts: neither HOME nor XDG_CONFIG_HOME is set";
        let path = file_path().ok_or_else(|| CliError::Failed(no_home.into()))?;
        let directory = path.parent().unwrap_or(&path);
        let lock = std::fs::create_dir_all(directory).and_then(|()| File::open(directory));
        let lock = lock.map_err(|error| file::failed("create", directory, &error))?;
        // Some network file systems cannot lock a directory. Each write still replaces the file as a whole.
        let _ = lock.lock();
        Ok((path, lock))
    }

    fn write(&self, path: &Path) -> Result<(), CliError> {
        let failed =
            |error: &dyn std::error::Error| CliError::Failed(format!("cannot save the contexts: {error}"));
        // The parser attaches the comments at the top to the first entry, which may be removed.
        let is_comment = |line: &&str| line.trim().is_empty() || line.trim_start().starts_with('#');
        let top = self.text.split_inclusive('\n').take_while(is_comment).map(str::len).sum();
        let (header, body) = self.text.split_at(top);
        let mut document = body.parse::<DocumentMut>().map_err(|error| failed(&error))?;
        update(document.as_table_mut(), &toml::Table::try_from(self).map_err(|error| failed(&error))?);
        let header: String = header.lines().flat_map(|line| [line, "\n"]).collect();
        file::write(path, format!("{header}{document}").as_bytes())
    }

    fn get(&self, name: &str) -> Result<&ConnectionSettings, CliError> {
        self.contexts.get(name).ok_or_else(|| {
            CliError::Usage(format!(
                "there is no context `{name}`; `kuberaft context list` shows all contexts"
            ))
        })
    }

    fn lines(&self) -> String {
        let line = |(name, settings): (&String, &ConnectionSettings)| {
            let mark = if self.current.as_ref() == Some(name) { '*' } else { ' ' };
            let flags: Vec<_> =
                settings.flags().iter().map(|(flag, value)| format!("--{flag} {value}")).collect();
            [format!("{mark} {name}"), flags.join(" ")]
        };
        Table::new(["", ""].map(Column::left), self.contexts.iter().map(line)).to_string()
    }
}

/// Gives `table` the strings and tables of `wanted`. The entries that remain keep their comments and their order.
fn update(table: &mut dyn TableLike, wanted: &toml::Table) {
    let names: Vec<_> = table.iter().map(|(name, _)| name.to_owned()).collect();
    for name in names.iter().filter(|name| !wanted.contains_key(*name)) {
        table.remove(name);
    }
    for (name, value) in wanted {
        if !table.contains_key(name) {
            let mut empty = toml_edit::Table::new();
            empty.set_implicit(true);
            table.insert(name, value.as_str().map_or(Item::Table(empty), toml_edit::value));
        }
        match (table.get_mut(name), value) {
            (Some(Item::Value(old)), toml::Value::String(new)) if old.as_str() != Some(new.as_str()) => {
                let comments = old.decor().clone();
                *old = new.as_str().into();
                *old.decor_mut() = comments;
            }
            (Some(old), toml::Value::Table(new)) => {
                if let Some(old) = old.as_table_like_mut() {
                    update(old, new);
                }
            }
            _ => {}
        }
    }
}

pub(super) fn run(command: ContextCommand) -> Result<(), CliError> {
    let locked = (!matches!(command, ContextCommand::List(_))).then(ContextFile::lock).transpose()?;
    let mut file = ContextFile::read(file_path().as_deref())?;
    if let Some(current) = file.current.as_ref().filter(|name| !file.contexts.contains_key(*name)) {
        note!(
            "warning: the current context `{current}` does not exist; client commands fail until you choose another"
        );
    }
    let done = match command {
        ContextCommand::List(AnswerFormat { output: Format::Json }) => return print::json(&file),
        ContextCommand::List(_) => return print::text(&file.lines()),
        ContextCommand::Set { name, settings } => {
            if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c.is_control()) {
                return Err(CliError::Usage("the name of a context must be a single word".into()));
            }
            file.contexts.insert(name.clone(), settings.checked()?);
            format!("saved context {name}")
        }
        ContextCommand::Use { name } => {
            file.get(&name)?;
            format!("switched to context {}", file.current.insert(name))
        }
        ContextCommand::Unset => {
            file.current = None;
            "no context is in use".to_owned()
        }
        ContextCommand::Delete { name } => {
            file.get(&name)?;
            file.contexts.remove(&name);
            file.current.take_if(|current| *current == name);
            format!("deleted context {name}")
        }
    };
    if let Some((path, _lock)) = locked {
        file.write(&path)?;
    }
    print::text(&format!("{done}\n"))
}

/// Returns the flags that a context adds to `arguments`, and `command` without the variables that they replace.
pub(super) fn apply(
    command: Command,
    arguments: &[OsString],
    contexts: Option<&Path>,
) -> Result<(Command, Vec<OsString>), CliError> {
    // Mistakes are reported by the real parse, and the context may supply a flag that another one requires.
    let Ok(matches) = command.clone().ignore_errors(true).try_get_matches_from(arguments) else {
        return Ok((command, Vec::new()));
    };
    let (leaf, matches) = innermost(&command, &matches);
    let source = |flag: &str| {
        let argument = leaf.get_arguments().find(|argument| argument.get_long() == Some(flag))?;
        Some(matches.value_source(argument.get_id().as_str()).unwrap_or(ValueSource::DefaultValue))
    };
    let strongest = |group: &[&str]| group.iter().filter_map(|flag| source(flag)).max();
    let (named, cluster) = (source("context"), strongest(SETTINGS[0]));
    match (named, cluster) {
        (None, _) => return Ok((command, Vec::new())),
        (Some(named), Some(cluster)) if cluster > named => return Ok((command, Vec::new())),
        (Some(ValueSource::EnvVariable), Some(ValueSource::EnvVariable)) => {
            let both = "KUBERAFT_CONTEXT conflicts with KUBERAFT_ENDPOINTS and KUBERAFT_KUBE";
            return Err(CliError::Usage(format!("{both}: unset one, or choose with --context")));
        }
        _ => {}
    }
    let file = ContextFile::read(contexts)?;
    let Some(name) = matches.get_one::<String>("context").or(file.current.as_ref()) else {
        return Ok((command, Vec::new()));
    };
    let saved = file.get(name)?.flags();
    if !SETTINGS[0].iter().any(|flag| saved.contains_key(*flag)) {
        return Err(CliError::Usage(format!("context `{name}` has neither `endpoints` nor `kube`")));
    }
    // A flag overrides the context. So does a variable, unless the context was chosen by a flag.
    let overriding = named.max(Some(ValueSource::EnvVariable));
    let groups = SETTINGS.iter().filter(|group| group.iter().any(|flag| saved.contains_key(*flag)));
    let groups = groups.filter(|group| strongest(group) < overriding || **group == SETTINGS[0]);
    let (given, replaced): (Vec<&[&str]>, Vec<&[&str]>) =
        groups.partition(|group| strongest(group) == Some(ValueSource::CommandLine));
    let flags = saved.iter().filter(|(flag, _)| replaced.concat().contains(&flag.as_str()));
    let flags = flags.map(|(flag, value)| format!("--{flag}={value}").into()).collect();
    Ok((without_variables(command, &[given, replaced].concat().concat()), flags))
}

fn innermost<'a>(command: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    let inner =
        matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    inner.map_or((command, matches), |(command, matches)| innermost(command, matches))
}

fn without_variables(command: Command, flags: &[&str]) -> Command {
    let command = command.mut_args(|argument| {
        if argument.get_long().is_some_and(|flag| flags.contains(&flag)) {
            argument.env(None)
        } else {
            argument
        }
    });
    command.mut_subcommands(|command| without_variables(command, flags))
}
