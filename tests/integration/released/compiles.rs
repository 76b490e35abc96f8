//! The Rust API of every release still compiles. `scripts/public-api` writes it to `api.rs`, in terms of these macros.
//!
//! An error in `api.rs` means that a change breaks programs. Restore the item, if need be as a wrapper in `compat`.
//! Nothing here runs, so no code is generated for it. A generic item ends with `[parameters] [where clause]`.

#![allow(warnings, reason = "it uses deprecated items, and nothing uses it")]
#![deny(ambiguous_glob_imports, reason = "`paths!` relies on it")]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft::*;
use serde::{Deserialize, Serialize};

const fn any<T>() -> T {
    unreachable!()
}

/// Lets an annotation check a type exactly: a reference alone would be coerced.
fn type_of<T>(_: &T) -> PhantomData<T> {
    PhantomData
}

/// Both modules export these names, and mean the same items by them. Otherwise the glob imports are ambiguous.
macro_rules! paths {
    ($first:path = $second:path: $($name:ident)*) => {
        const _: () = {
            mod both {
                mod first { use $first as module; pub use module::{$($name),*}; }
                mod second { use $second as module; pub use module::{$($name),*}; }
                use self::{first::*, second::*};
                use self::{$($name as _),*};
            }
        };
    };
}

/// A function with the released signature can pass its arguments on, and return the result. `'s` is the lifetime of `self`.
macro_rules! call {
    ($function:expr, ($($argument:ident: $type:ty),*) $(-> $result:ty)?
        $(, [$($parameter:tt)*] [$($bound:tt)*])? $(; $const:tt)?) => {
        const _: () = {
            $($const)? fn check<'s, $($($parameter)*)?>($($argument: $type),*) $(-> $result)? where $($($bound)*)? {
                $function($($argument),*)
            }
        };
    };
}

/// The struct has these fields, and no others unless the list ends with `..`.
macro_rules! fields {
    ($name:path, $type:ty, {$($field:tt: $field_type:ty),* $(; $rest:tt)?} $(, [$($parameter:tt)*] [$($bound:tt)*])?) => {
        const _: () = {
            fn check<$($($parameter)*)?>(value: &$type) where $($($bound)*)? {
                use $name as Struct;
                let Struct { $($field: _,)* $($rest)? } = value;
                $(let _: PhantomData<$field_type> = type_of(&value.$field);)*
            }
        };
    };
}

/// The enum has these variants, and no others unless the list ends with `_`.
macro_rules! variants {
    ($name:path, $type:ty, [$($variant:ident {$($field:tt: $field_type:ty),* $(; $rest:tt)?})* $(; $other:tt)?]
        $(, [$($parameter:tt)*] [$($bound:tt)*])?) => {
        const _: () = {
            fn check<$($($parameter)*)?>(value: &$type) where $($($bound)*)? {
                use $name as Enum;
                match *value {
                    $(Enum::$variant { $($field: _,)* $($rest)? } => {
                        $(if let Enum::$variant { $field: field, .. } = value {
                            let _: PhantomData<$field_type> = type_of(field);
                        })*
                    })*
                    $($other => {})?
                }
            }
        };
    };
}

/// The type implements these traits.
macro_rules! implements {
    ($type:ty, [$($traits:tt)*] $(, [$($parameter:tt)*] [$($bound:tt)*])?) => {
        const _: () = {
            fn check<'de, $($($parameter)*)?>(value: $type) -> impl $($traits)* where $($($bound)*)? {
                value
            }
        };
    };
}

/// A program can implement the trait with these items.
macro_rules! implement {
    ($trait:path, $types:ty, [$($parameter:tt)*] [$($bound:tt)*] $items:tt) => {
        const _: () = {
            // As long as `Any` is unknown, the `where` clause can assume that the supertraits are implemented.
            struct Implementor<Any, Types>(Any, Types);
            impl<Any, $($parameter)*> $trait for Implementor<Any, $types> where $($bound)* $items
        };
    };
}

/// The alias stands for this type.
macro_rules! alias {
    ($alias:ty, $type:ty $(, [$($parameter:tt)*] [$($bound:tt)*])?) => {
        const _: () = {
            fn check<$($($parameter)*)?>(value: PhantomData<$alias>) where $($($bound)*)? {
                let _: PhantomData<$type> = value;
            }
        };
    };
}

include!("api.rs");

/// The signatures that `api.rs` cannot spell, because one of their types has no public name.
fn unnameable(bytes: &[u8], store: &replica::SharedStore) -> Result<(), Box<dyn std::error::Error>> {
    let _: Vec<u8> = kuberaft_client::input::json(bytes)?;
    let _: std::borrow::Cow<str> = kuberaft_client::input::text(bytes)?;
    let _: std::borrow::Cow<[u8]> = kuberaft_client::input::to_utf8(bytes)?;
    let _: bool = store.change(|writer| writer.sweep());
    Ok(())
}

fn unnameable_values(
    row: &kv::Row,
    store: &mut kv::Store,
    view: kv::View,
    apply: &mut replica::Apply,
) -> Result<(), Box<dyn std::error::Error>> {
    let _: kv::Row = row.whole()?;
    let _: u8 = store.loading(|_: &mut kv::Store| 0)?;
    let _: u8 = view.loading(|_: &kv::View| 0)?;
    apply.set_two_quotas(any());
    Ok(())
}
