//! `kuberaft completion` and `kuberaft man`: both are made of the definition of the command line.

use std::fs;
use std::path::PathBuf;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use clap_mangen::Man;

use super::file::failed;
use super::{Cli, CliError, print};

const EXAMPLES: &str = "Examples:
  kuberaft completion bash > /etc/bash_completion.d/kuberaft
  kuberaft completion zsh > \"${fpath[1]}/_kuberaft\"
  kuberaft completion fish > ~/.config/fish/completions/kuberaft.fish";

/// The flags of `completion`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CompletionFlags {
    /// The shell
    shell: Shell,
}

/// The flags of `man`.
#[derive(Clone, Debug, Args)]
pub(super) struct ManFlags {
    /// Write a page for each command to this directory, such as /usr/local/share/man/man1 [default: print the main page]
    dir: Option<PathBuf>,
}

/// Prints a shell's script.
pub(super) fn complete(args: &CompletionFlags) -> Result<(), CliError> {
    print::bytes(&script(args.shell))
}

fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "kuberaft", &mut script);
    script
}

/// Prints a manual page or writes all of them.
pub(super) fn man(args: &ManFlags) -> Result<(), CliError> {
    let Some(dir) = &args.dir else {
        let mut page = Vec::new();
        Man::new(Cli::command()).render(&mut page).map_err(CliError::Output)?;
        return print::bytes(&page);
    };
    // Not by `file`, which writes for the owner alone: all users read manual pages.
    let written = fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir));
    written.map_err(|error| failed("write manual pages to", dir, &error))
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn every_shell_has_a_script_and_every_command_a_page() {
        for shell in Shell::value_variants() {
            let script = String::from_utf8(script(*shell)).unwrap();
            assert!(script.contains("transfer-leader"), "{shell}");
        }
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("man1");
        man(&ManFlags { dir: Some(dir.clone()) }).unwrap();
        let page = fs::read_to_string(dir.join("kuberaft-member-add.1")).unwrap();
        assert!(page.contains("KUBERAFT_ENDPOINTS"), "{page}");
        assert!(dir.join("kuberaft.1").exists());
    }
}
