//! Sizes and rates as users write them: `10 MiB`, `2 GB`, `10 MiB/s`, `unlimited`.

use std::{fmt, str::FromStr};

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Largest amount that a person can mean: a petabyte.
const MAX_AMOUNT: u64 = 10_u64.pow(15);

/// A limit in bytes, or in bytes a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cap {
    /// At most this many bytes (a second).
    Bytes(u64),
    /// No limit.
    Unlimited,
}

impl Cap {
    /// A limit in MiB.
    pub const fn mib(mib: u64) -> Self {
        Self::Bytes(mib.saturating_mul(1 << 20))
    }

    /// The number of bytes, or `None` without a limit.
    pub fn bytes(self) -> Option<u64> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Unlimited => None,
        }
    }
}

impl fmt::Display for Cap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{}", ByteSize::b(*bytes)),
            Self::Unlimited => f.write_str("unlimited"),
        }
    }
}

impl FromStr for Cap {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let amount = text.trim();
        if amount.eq_ignore_ascii_case("unlimited") {
            return Ok(Self::Unlimited);
        }
        let amount = amount.strip_suffix("/s").unwrap_or(amount).trim_end();
        match amount.parse::<ByteSize>() {
            Ok(ByteSize(0)) | Err(_) => {
                Err(format!("{text:?} is not an amount: write for example \"10 MiB\", \"10 MiB/s\" or \"unlimited\""))
            }
            Ok(size) => Ok(Self::Bytes(size.as_u64())),
        }
    }
}

impl<'de> Deserialize<'de> for Cap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a number of bytes or a text such as \"10 MiB/s\"")]
        enum Written {
            Number(u64),
            Text(String),
        }
        match Written::deserialize(deserializer)? {
            Written::Number(0) => {
                Err(serde::de::Error::custom("0 would let nothing through: write \"unlimited\" for no cap"))
            }
            Written::Number(bytes) => Ok(Self::Bytes(bytes)),
            Written::Text(text) => text.parse().map_err(serde::de::Error::custom),
        }
    }
}

impl Serialize for Cap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Bytes(bytes) => serializer.serialize_u64(*bytes),
            Self::Unlimited => serializer.serialize_str("unlimited"),
        }
    }
}

/// Reads a size or a speed that a person has typed, in bytes or in bytes a second. It also takes a decimal comma, and bits.
pub(crate) fn read_amount(text: &str) -> Result<Cap, String> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let number = number.trim_end();
    // Some people group thousands with a comma, and others with a full stop.
    if let Some((whole, rest)) = number.split_once([',', '.'])
        && (1..=3).contains(&whole.len())
        && !whole.starts_with('0')
        && rest.len() == 3
        && let Ok(small) = format!("{whole}.{rest}").parse::<f64>()
    {
        let small = if rest.ends_with('0') { small.to_string() } else { format!("{whole}.{rest}0") };
        return Err(format!("{number:?} can mean two numbers: write {whole}{rest} or {small}"));
    }
    let unit = unit.trim_end_matches("/s");
    let prefix_of_bits = ["bit", "Bit", "bits", "bps"].into_iter().find_map(|bits| unit.strip_suffix(bits));
    let unit = prefix_of_bits.map_or_else(|| unit.to_owned(), |prefix| format!("{prefix}B"));
    match format!("{} {unit}", number.replace(',', ".")).parse() {
        Ok(Cap::Bytes(bytes)) if bytes > MAX_AMOUNT => Err(format!("{text:?} is more than any disk or line takes")),
        Ok(Cap::Bytes(bits)) if prefix_of_bits.is_some() => Ok(Cap::Bytes(bits.div_ceil(8))),
        Ok(cap) => Ok(cap),
        Err(_) => Err(format!("{text:?} is no amount: write a number with its unit, such as 200GB or 20Mbit/s")),
    }
}

/// Formats bytes for users: `1.5 MiB`.
pub(crate) fn human(bytes: u64) -> String {
    ByteSize::b(bytes).to_string()
}

/// Describes a time for people, rounded down: `5 minutes`, `2 hours`, `3 days`.
pub(crate) fn describe_time(seconds: u64) -> String {
    let (count, unit) = match seconds {
        ..60 => return "less than a minute".to_owned(),
        60..3_600 => (seconds / 60, "minute"),
        3_600..172_800 => (seconds / 3_600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Describes a day, given in days since 1970: `2027-01-31`. An adopted copy has no last day, so it lasts until `further notice`.
pub(crate) fn describe_day(day: u32) -> String {
    let date = time::OffsetDateTime::from_unix_timestamp(i64::from(day) * 86_400);
    date.map_or_else(|_| "further notice".to_owned(), |date| date.date().to_string())
}

/// Describes a moment, given in seconds since 1970: `2027-01-31 at 04:00 UTC`.
pub(crate) fn describe_moment(unix: u64) -> String {
    let day = describe_day(u32::try_from(unix / 86_400).unwrap_or(u32::MAX));
    format!("{day} at {:02}:{:02} UTC", unix % 86_400 / 3_600, unix % 3_600 / 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_read_as_people_write_them() {
        for (text, bytes) in
            [("10 MiB", 10 << 20), ("10MiB/s", 10 << 20), ("2 kB", 2000), ("512", 512), ("1.5 KiB /s", 1536)]
        {
            assert_eq!(text.parse(), Ok(Cap::Bytes(bytes)), "{text}");
        }
        assert_eq!("Unlimited".parse(), Ok(Cap::Unlimited));
    }

    #[test]
    fn a_typed_amount_is_read_or_refused_with_its_reason() {
        for (text, bytes) in [
            ("200GB", 200_000_000_000),
            (" 1,5 GB ", 1_500_000_000),
            ("0.001 GB", 1_000_000),
            ("1.2340 MB", 1_234_000),
            ("80 Mbit/s", 10_000_000),
            ("8Mbps", 1_000_000),
            ("2 MiB/s", 2 << 20),
            ("512", 512),
        ] {
            assert_eq!(read_amount(text), Ok(Cap::Bytes(bytes)), "{text}");
        }
        assert_eq!(read_amount("unlimited"), Ok(Cap::Unlimited));
        for (text, reason) in [
            ("1,000", "write 1000 or 1"),
            ("1.500 GB", "write 1500 or 1.5"),
            ("1,234MB", "write 1234 or 1.2340"),
            ("1,000,000", "no amount"),
            ("0", "no amount"),
            ("999999999 GB", "more than any disk"),
        ] {
            assert!(read_amount(text).unwrap_err().contains(reason), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused_with_an_example() {
        for text in ["", "ten", "0", "-1", "5 parsecs", "0 MiB/s"] {
            assert!(Cap::from_str(text).unwrap_err().contains("10 MiB/s"), "{text}");
        }
    }
}
