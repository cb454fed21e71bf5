//! Deserializes the fields of an OCI configuration. Absent and null fields get their default value,
//! and numbers may be rounded as JavaScript writes them.

use serde::de::{Deserialize, Deserializer, Error, Unexpected, Visitor};
use std::collections::BTreeMap;
use std::fmt;

/// JavaScript's `Number.MAX_SAFE_INTEGER`, up to which a double represents every integer exactly.
const SAFE_INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

/// A type that can be a field of a configuration.
pub trait Field: Sized {
    /// Deserializes a non-null value.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

/// Deserializes a field, mapping null to the default value.
pub fn read_or_default<'de, D: Deserializer<'de>, T: Field + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::<FieldValue<T>>::deserialize(deserializer)?.map_or_else(T::default, |read| read.0))
}

/// Returns whether a field has its default value, in which case it is not serialized.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

struct FieldValue<T>(T);

impl<'de, T: Field> Deserialize<'de> for FieldValue<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(deserializer).map(Self)
    }
}

macro_rules! impl_field_via_deserialize {
    ($($kind:ty),*) => {$(
        impl Field for $kind {
            fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Self::deserialize(deserializer)
            }
        }
    )*};
}
impl_field_via_deserialize!(bool, u16, u32, i32, String);

impl<T: Field> Field for Option<T> {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(deserializer).map(Some)
    }
}

impl<T: Field> Field for Vec<T> {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Vec::<FieldValue<T>>::deserialize(deserializer)?
            .into_iter()
            .map(|read| read.0)
            .collect())
    }
}

impl<T: Field> Field for BTreeMap<String, T> {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(
            BTreeMap::<String, FieldValue<T>>::deserialize(deserializer)?
                .into_iter()
                .map(|(key, read)| (key, read.0))
                .collect(),
        )
    }
}

/// Deserializes an integer. It also accepts the limits of 64-bit integers as JavaScript writes
/// them, rounded up to 2^63 and 2^64.
struct IntegerVisitor {
    expected: &'static str,
}

impl Visitor<'_> for IntegerVisitor {
    type Value = i128;
    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }
    fn visit_u64<E>(self, value: u64) -> Result<i128, E> {
        Ok(value.into())
    }
    fn visit_i64<E>(self, value: i64) -> Result<i128, E> {
        Ok(value.into())
    }
    fn visit_f64<E: Error>(self, value: f64) -> Result<i128, E> {
        const TWO_TO_64: f64 = 18_446_744_073_709_551_616.0;
        if value.fract() != 0.0 || !value.is_finite() {
            return Err(E::custom(format!("{value} is not a whole number")));
        }
        if value.abs() > SAFE_INTEGER_MAX && value.abs() < TWO_TO_64 {
            return Err(E::custom(format!("{value} is not an exact number")));
        }
        if value.abs() > TWO_TO_64 * 1.001 {
            return Err(E::custom(format!("{value} is too large a number")));
        }
        #[expect(clippy::cast_possible_truncation, reason = "at most 1.001 * 2^64")]
        Ok(value as i128)
    }
}

impl Field for i128 {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a whole number";
        deserializer.deserialize_any(IntegerVisitor { expected })
    }
}

impl Field for u64 {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a whole number that is not negative";
        let value = deserializer.deserialize_any(IntegerVisitor { expected })?;
        if value < 0 {
            let found = Unexpected::Signed(i64::try_from(value).unwrap_or(i64::MIN));
            return Err(D::Error::invalid_value(found, &expected));
        }
        // JavaScript rounds `u64::MAX` up and out of range, so clamp the value.
        Ok(Self::try_from(value).unwrap_or(Self::MAX))
    }
}

impl Field for i64 {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // `i64::MAX` as JavaScript writes it.
        const ROUNDED_MAX: i128 = 9_223_372_036_854_776_000;
        let value = i128::read(deserializer)?;
        let exact = if value <= ROUNDED_MAX {
            value.min(Self::MAX.into())
        } else {
            value
        };
        Self::try_from(exact).map_err(|_| D::Error::custom(format!("{value} is out of range")))
    }
}

/// Deserializes a resource limit. A value that is negative or too large for a u64 means unlimited.
pub fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Ok(u64::try_from(i128::read(deserializer)?).unwrap_or(u64::MAX))
}

/// Deserializes a 64-bit pattern. A negative number is read as its two's complement, and null as 0.
pub fn wrapping<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let value = Option::<FieldValue<i128>>::deserialize(deserializer)?.map_or(0, |read| read.0);
    Ok(match i64::try_from(value) {
        Ok(value) => value.cast_unsigned(),
        Err(_) => u64::try_from(value).unwrap_or(u64::MAX),
    })
}

/// Declares a struct of the configuration. Every field may be absent or null, and unknown fields
/// are ignored.
macro_rules! config_struct {
    ($(#[$meta:meta])* pub struct $name:ident { $($(#[$field_meta:meta])* pub $field:ident: $kind:ty,)* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $name {
            $(
                $(#[$field_meta])*
                #[serde(
                    deserialize_with = "crate::oci::field::read_or_default",
                    skip_serializing_if = "crate::oci::field::is_default"
                )]
                pub $field: $kind,
            )*
        }

        impl crate::oci::field::Field for $name {
            fn read<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                serde::Deserialize::deserialize(deserializer)
            }
        }
    };
}
pub(crate) use config_struct;

#[cfg(test)]
mod tests;
