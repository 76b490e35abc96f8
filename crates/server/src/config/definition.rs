//! What a row of the table is made of: how a setting's text is parsed, which field takes it, and how its flag looks.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{
    BoolValueParser, EnumValueParser, PathBufValueParser, StringValueParser, TypedValueParser,
};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command, ValueEnum};
use kuberaft_types::Address;

use super::builder::SettingsBuilder;
use super::error::{ValueError, ValueReason};
use super::{Setting, Size, Span, home};

/// Stores a parsed value in its field.
type Store<T> = fn(&mut SettingsBuilder, T);
type Assign = Box<dyn Fn(&mut SettingsBuilder, &OsStr) -> Result<(), ValueError>>;

/// One setting, apart from its name and its help.
pub(super) struct Definition {
    argument: Arg,
    assign: Assign,
    pub(super) value_name: &'static str,
    /// The entries of all sources count, not only those of the strongest one.
    pub(super) adds_up: bool,
    /// The TOML file may have an array in place of a text with commas.
    pub(super) takes_array: bool,
    /// The TOML file may have a number such as 1e9.
    pub(super) takes_float: bool,
}

/// A value that `parser` reads.
pub(super) fn value<P: TypedValueParser>(
    value_name: &'static str,
    parser: P,
    store: impl Fn(&mut SettingsBuilder, P::Value) + 'static,
) -> Definition {
    Definition::new(value_name, parser.clone(), move |builder, text| {
        parse(&parser, text).map(|value| store(builder, value))
    })
}

pub(super) fn text(value_name: &'static str, store: Store<String>) -> Definition {
    value(value_name, StringValueParser::new(), store)
}

pub(super) fn address(store: Store<Address>) -> Definition {
    value("HOST:PORT", Address::parse_listen, store)
}

pub(super) fn duration(store: Store<Duration>) -> Definition {
    value("DURATION", Span::from_str, move |builder, span| store(builder, span.0))
}

/// A number of bytes.
pub(super) fn size(store: Store<usize>) -> Definition {
    let definition = value("SIZE", Size::from_str, move |builder, size| store(builder, size.0));
    Definition { takes_float: true, ..definition }
}

/// `--flag`, `--flag=true` or `--flag=false`.
pub(super) fn boolean(store: Store<bool>) -> Definition {
    value("BOOL", BoolValueParser::new(), store)
        .with(|argument| argument.num_args(0..=1).require_equals(true).default_missing_value("true"))
}

pub(super) fn choice<E: ValueEnum + Send + Sync + 'static>(
    value_name: &'static str,
    store: Store<E>,
) -> Definition {
    value(value_name, EnumValueParser::<E>::new(), store)
}

/// A path, which may begin with `~`.
pub(super) fn path(value_name: &'static str, store: Store<PathBuf>) -> Definition {
    Definition::new(value_name, PathBufValueParser::new(), move |builder, text| {
        parse(&home::parser(builder.home.as_ref()), text).map(|path| store(builder, path))
    })
}

/// Entries between commas, which add up over all sources.
pub(super) fn list<P: TypedValueParser>(
    value_name: &'static str,
    parser: P,
    field: fn(&mut SettingsBuilder) -> &mut Vec<P::Value>,
) -> Definition {
    let definition = Definition::new(value_name, parser.clone(), move |builder, text| {
        let text = parse(&StringValueParser::new(), text)?;
        let entries = text.split(',').map(|entry| parse(&parser, entry.as_ref()));
        // Weaker sources come later, and their entries stand first.
        field(builder).splice(..0, entries.collect::<Result<Vec<_>, _>>()?);
        Ok(())
    });
    Definition { adds_up: true, takes_array: true, ..definition }
        .with(|argument| argument.action(ArgAction::Append).value_delimiter(','))
}

impl Definition {
    fn new(
        value_name: &'static str,
        parser: impl TypedValueParser,
        assign: impl Fn(&mut SettingsBuilder, &OsStr) -> Result<(), ValueError> + 'static,
    ) -> Self {
        Self {
            // The help of a setting names its choices in a sentence.
            argument: Arg::default().action(ArgAction::Set).value_parser(parser).hide_possible_values(true),
            assign: Box::new(assign),
            value_name,
            adds_up: false,
            takes_array: false,
            takes_float: false,
        }
    }

    fn with(self, change: impl FnOnce(Arg) -> Arg) -> Self {
        Self { argument: change(self.argument), ..self }
    }

    /// Shows the default in the help. `NodeSettings::default` applies it, and a test compares the two.
    pub(super) fn default(self, text: &'static str) -> Self {
        self.with(|argument| argument.default_value(text))
    }

    pub(super) fn under(self, heading: &'static str) -> Self {
        self.with(|argument| argument.help_heading(heading))
    }

    /// Adds another name for the flag.
    pub(super) fn alias(self, name: &'static str) -> Self {
        self.with(|argument| argument.visible_alias(name))
    }

    pub(super) fn hidden(self) -> Self {
        self.with(|argument| argument.hide(true))
    }

    pub(super) fn lists_choices(self) -> Self {
        self.with(|argument| argument.hide_possible_values(false))
    }

    /// Has clap read the variable, for a flag that `recover` has too: that command has no layers.
    pub(super) fn also_for_recover(self, variable: &'static str) -> Self {
        self.with(|argument| argument.env(variable).hide_env(true))
    }

    pub(super) fn value_name(self, value_name: &'static str) -> Self {
        Self { value_name, ..self }
    }

    pub(super) fn takes_array(self) -> Self {
        Self { takes_array: true, ..self }
    }

    /// Parses `text` and stores the value.
    pub(super) fn assign(&self, builder: &mut SettingsBuilder, text: &OsStr) -> Result<(), ValueError> {
        (self.assign)(builder, text)
    }
}

impl Setting {
    /// Returns its flag, for clap.
    pub(super) fn argument(self) -> Arg {
        let Definition { argument, value_name, .. } = self.definition();
        let argument = argument.id(self.name()).long(self.name()).value_name(value_name);
        let lines: Vec<&str> = self.help_lines().iter().map(|line| line.trim()).collect();
        let paragraphs: Vec<String> =
            lines.split(|line| line.is_empty()).map(|lines| lines.join(" ")).collect();
        let long_help = paragraphs.join("\n\n");
        match &paragraphs[..] {
            [summary, _, ..] => argument.help(summary).long_help(long_help),
            _ => argument.help(long_help),
        }
    }
}

/// Runs one of clap's parsers outside a command line, so that every source accepts the same values.
fn parse<P: TypedValueParser>(parser: &P, text: &OsStr) -> Result<P::Value, ValueError> {
    parser.parse_ref(&Command::default(), None, text).map_err(|error| {
        let value = error.get(ContextKind::InvalidValue).map_or_default(ToString::to_string);
        match (std::error::Error::source(&error), error.get(ContextKind::ValidValue)) {
            (Some(cause), _) => ValueError::new(value, cause),
            (None, Some(ContextValue::Strings(choices))) => {
                ValueError { value, reason: ValueReason::NotOneOf(choices.clone()) }
            }
            (None, _) => ValueError { value, reason: ValueReason::NotUnicode },
        }
    })
}
