//! Typed constants by which code refers to options. [`crate::rows`] defines them.

use std::marker::PhantomData;
use std::path::PathBuf;

use crate::table::OptionRow;
use crate::value::{Kind, Value};

/// An option whose value is read as a `T`. `T` is an `Option` if the row has no default.
pub(crate) struct Key<T> {
    /// The name in zoo.cfg.
    pub name: &'static str,
    pub kind: Kind,
    /// The default as text, which is parsed when the option is not set. Empty if there is no
    /// default.
    default: &'static str,
    value: PhantomData<T>,
}

// A derived implementation would require `T: Copy`.
impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Key<T> {}

impl<T: FromValue> Key<T> {
    /// Returns the key of a row. Keys are constants, so the assertions below turn a `T` that does
    /// not match the row into a compile error.
    pub(crate) const fn from_row(row: OptionRow) -> Self {
        assert!(
            ValueType::from_row(row.kind) as u8 == T::VALUE_TYPE as u8,
            "a key's type must fit its kind"
        );
        assert!(
            row.default.is_empty() == T::IS_OPTIONAL,
            "a key's type must be an Option if, and only if, its row has no default"
        );
        Self { name: row.name, kind: row.kind, default: row.default, value: PhantomData }
    }

    /// Returns the value that was set, or else the default.
    pub(crate) fn read(self, set: Option<&Value>) -> T {
        set.map_or_else(|| T::from_default(self.kind, self.default), T::from_value)
    }

    /// Returns the common beginning of a family of options, such as `server.` of `server.*`.
    pub(crate) fn prefix(self) -> &'static str {
        self.name.trim_end_matches('*')
    }

    /// Whether `name` belongs to this family of options.
    pub(crate) fn matches_prefix(self, name: &str) -> bool {
        name.starts_with(self.prefix())
    }
}

/// The variants of [`Value`], without their contents.
pub(crate) enum ValueType {
    Int,
    Real,
    Bool,
    Duration,
    List,
    Text,
}

impl ValueType {
    /// Returns the variant that parsing an option of this kind produces.
    const fn from_row(kind: Kind) -> Self {
        match kind {
            Kind::Int { .. } | Kind::ZeroOrInt { .. } | Kind::JavaInt { .. } => Self::Int,
            Kind::Real { .. } => Self::Real,
            Kind::StrictBool | Kind::Bool | Kind::YesNo => Self::Bool,
            Kind::HoursOrDuration => Self::Duration,
            Kind::List => Self::List,
            Kind::Choice(_) | Kind::Path | Kind::Host | Kind::Class | Kind::Text | Kind::Secret => {
                Self::Text
            }
        }
    }
}

/// A type that a [`Key`] can have.
pub(crate) trait FromValue: Sized {
    /// The variant of [`Value`] from which this type is read.
    const VALUE_TYPE: ValueType;
    /// Whether this type is an `Option`, which stands for a row without a default.
    const IS_OPTIONAL: bool = false;

    fn from_value(value: &Value) -> Self;

    fn from_default(kind: Kind, default: &str) -> Self {
        Self::from_value(&kind.parse(default).expect("a default that its own row allows"))
    }
}

impl<T: FromValue> FromValue for Option<T> {
    const VALUE_TYPE: ValueType = T::VALUE_TYPE;
    const IS_OPTIONAL: bool = true;

    fn from_value(value: &Value) -> Self {
        Some(T::from_value(value))
    }

    fn from_default(_: Kind, _: &str) -> Self {
        None
    }
}

impl FromValue for bool {
    const VALUE_TYPE: ValueType = ValueType::Bool;

    fn from_value(value: &Value) -> Self {
        value.bool()
    }
}

impl FromValue for i64 {
    const VALUE_TYPE: ValueType = ValueType::Int;

    fn from_value(value: &Value) -> Self {
        value.int()
    }
}

impl FromValue for String {
    const VALUE_TYPE: ValueType = ValueType::Text;

    fn from_value(value: &Value) -> Self {
        value.text().to_owned()
    }
}

impl FromValue for PathBuf {
    const VALUE_TYPE: ValueType = ValueType::Text;

    fn from_value(value: &Value) -> Self {
        value.text().into()
    }
}

impl FromValue for Vec<String> {
    const VALUE_TYPE: ValueType = ValueType::List;

    fn from_value(value: &Value) -> Self {
        match value {
            Value::List(words) => words.clone(),
            other => unreachable!("{other:?} is no list"),
        }
    }
}
