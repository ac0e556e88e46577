//! Converts between the generated messages and core's types. Each file covers one part of them.
//!
//! `From<&core::T> for v1::T` makes a message and cannot fail. `TryFrom<v1::T> for core::T` reads a message,
//! and its error names the field that is missing or impossible.

mod admin;
mod archive;
mod command;
mod event;
mod finding;
mod group;
pub(crate) mod hindrance;
mod journal;
mod proof;
mod refounding;
mod restore;
mod shard;
mod spec;
mod state;
mod transition;

pub use command::{decode_command, encode_command};
pub use journal::{decode_record, encode_record};
pub use spec::foreign_key;
pub use state::{decode_state, encode_state};

use crate::WireError;
use std::fmt::Display;
use std::str::FromStr;

/// The newest format of `Command` and `State`. Only what has a cluster version is written in it, so that a node of
/// 0.6.0 reads everything until that version rises, and nothing afterwards.
pub const FORMAT: u32 = 5;

/// The format of a command or a state without a cluster version.
const FORMAT_UNVERSIONED: u32 = 4;

/// The oldest format that this program reads. Fields that a later format added are unset in it; their
/// `.proto` comments say what that means.
pub const FORMAT_OLDEST: u32 = 1;

fn check_format(format: u32) -> Result<(), WireError> {
    match format {
        FORMAT_OLDEST..=FORMAT => Ok(()),
        0 => Err(WireError::missing("format")),
        newer => Err(WireError::new(
            "format",
            format!("is {newer}, and this version reads up to {FORMAT}: update this node first"),
        )),
    }
}

/// Converts a message field that must be set.
pub(crate) fn required<W, C>(value: Option<W>, field: &str) -> Result<C, WireError>
where
    C: TryFrom<W, Error = WireError>,
{
    let value = value.ok_or_else(|| WireError::missing(field))?;
    C::try_from(value).map_err(|e| e.within(field))
}

/// Converts a message field that may be unset.
pub(crate) fn optional<W, C>(value: Option<W>, field: &str) -> Result<Option<C>, WireError>
where
    C: TryFrom<W, Error = WireError>,
{
    value.map(C::try_from).transpose().map_err(|e| e.within(field))
}

/// Converts a repeated message field.
pub(crate) fn each<W, C, L>(values: Vec<W>, field: &str) -> Result<L, WireError>
where
    C: TryFrom<W, Error = WireError>,
    L: FromIterator<C>,
{
    let convert = |(i, value)| C::try_from(value).map_err(|e: WireError| e.within(&format!("{field}[{i}]")));
    values.into_iter().enumerate().map(convert).collect()
}

/// Parses a name or an address.
pub(crate) fn parsed<T>(value: &str, field: &str) -> Result<T, WireError>
where
    T: FromStr,
    T::Err: Display,
{
    value.parse().map_err(|e: T::Err| WireError::new(field, e.to_string()))
}

/// Parses a repeated name.
pub(crate) fn each_parsed<T>(values: &[String], field: &str) -> Result<Vec<T>, WireError>
where
    T: FromStr,
    T::Err: Display,
{
    values.iter().map(|value| parsed(value, field)).collect()
}

/// The texts of names.
pub(crate) fn texts<T: Display>(values: &[T]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

/// Parses a name that may be unset. An empty name is an error.
pub(crate) fn optional_parsed<T>(value: Option<&str>, field: &str) -> Result<Option<T>, WireError>
where
    T: FromStr,
    T::Err: Display,
{
    value.map(|v| parsed(v, field)).transpose()
}

/// Converts an enumeration: `W` is the generated type, `C` is core's.
pub(crate) fn chosen<W, C>(value: i32, field: &str) -> Result<C, WireError>
where
    W: TryFrom<i32>,
    C: TryFrom<W, Error = WireError>,
{
    let unknown = || WireError::new(field, format!("{value} is no value that this version knows"));
    let wire = W::try_from(value).map_err(|_| unknown())?;
    C::try_from(wire).map_err(|e| e.within(field))
}

/// Converts enumerations whose variants are the same on both sides, except for the zero value of the message.
macro_rules! mirror {
    ($name:ident { $($variant:ident),+ $(,)? }) => {
        impl From<$name> for $crate::v1::$name {
            fn from(value: $name) -> Self {
                match value {
                    $($name::$variant => Self::$variant,)+
                }
            }
        }

        impl TryFrom<$crate::v1::$name> for $name {
            type Error = $crate::WireError;

            fn try_from(value: $crate::v1::$name) -> Result<Self, $crate::WireError> {
                match value {
                    $crate::v1::$name::Unspecified => Err($crate::WireError::missing("")),
                    $($crate::v1::$name::$variant => Ok(Self::$variant),)+
                }
            }
        }
    };
}
pub(crate) use mirror;

/// Parses the version of a release.
fn version(text: &str, field: &str) -> Result<primacy_core::Version, WireError> {
    primacy_core::Version::parse(text).ok_or_else(|| WireError::new(field, format!("{text:?} is no version")))
}
