//! Converts the scalar values of a Parquet file to JSON, without rounding.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::SignedDuration;
use jiff::civil::DateTime;
use longshore_pipeline::NonFinite;
use num_bigint::{BigInt, Sign};
use parquet::basic::{ConvertedType, LogicalType, TimeUnit};
use parquet::data_type::{ByteArray, FixedLenByteArray, Int96};
use parquet::schema::types::ColumnDescriptor;

/// The result of a decoding step. Errors are untyped, because the decoder only prints them.
pub(super) type Decoded<T> = Result<T, Box<dyn std::error::Error>>;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const JULIAN_DAY_OF_EPOCH: i64 = 2_440_588;

/// Turns a count of some unit of time into a duration.
type Unit = fn(i64) -> SignedDuration;

/// What the integers or bytes of a column stand for.
#[derive(Clone, Copy)]
pub(super) enum Meaning {
    Plain,
    Unsigned,
    Text,
    Uuid,
    Float16,
    Decimal { scale: i32 },
    Date,
    Time(Unit),
    Timestamp { unit: Unit, is_utc: bool },
}

impl Meaning {
    pub(super) fn of(column: &ColumnDescriptor) -> Self {
        match column.logical_type_ref() {
            Some(LogicalType::Uuid) => Self::Uuid,
            Some(LogicalType::Float16) => Self::Float16,
            Some(LogicalType::Time(time)) => Self::Time(unit(time.unit)),
            Some(LogicalType::Timestamp(it)) => {
                Self::Timestamp { unit: unit(it.unit), is_utc: it.is_adjusted_to_u_t_c }
            }
            // Fall back to Parquet's legacy "converted type", which is the only type annotation in old files. For new
            // files, the library derives it from the logical type.
            _ => match column.converted_type() {
                ConvertedType::UTF8 | ConvertedType::ENUM | ConvertedType::JSON => Self::Text,
                ConvertedType::UINT_32 | ConvertedType::UINT_64 => Self::Unsigned,
                ConvertedType::DECIMAL => Self::Decimal { scale: column.type_scale() },
                ConvertedType::DATE => Self::Date,
                ConvertedType::TIME_MILLIS => Self::Time(SignedDuration::from_millis),
                ConvertedType::TIME_MICROS => Self::Time(SignedDuration::from_micros),
                ConvertedType::TIMESTAMP_MILLIS => Self::Timestamp { unit: SignedDuration::from_millis, is_utc: true },
                ConvertedType::TIMESTAMP_MICROS => Self::Timestamp { unit: SignedDuration::from_micros, is_utc: true },
                _ => Self::Plain,
            },
        }
    }
}

fn unit(unit: TimeUnit) -> Unit {
    match unit {
        TimeUnit::MILLIS => SignedDuration::from_millis,
        TimeUnit::MICROS => SignedDuration::from_micros,
        TimeUnit::NANOS => SignedDuration::from_nanos,
    }
}

/// A value of one of Parquet's physical types.
pub(super) trait WriteJson {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()>;
}

impl WriteJson for bool {
    fn write_json(&self, _: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        Ok(write!(out, "{self}")?)
    }
}

impl WriteJson for i32 {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        let wide = if matches!(meaning, Meaning::Unsigned) { self.cast_unsigned().into() } else { i64::from(*self) };
        wide.write_json(meaning, out)
    }
}

impl WriteJson for i64 {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        match meaning {
            Meaning::Unsigned => write!(out, "{}", self.cast_unsigned())?,
            Meaning::Decimal { scale } => write_decimal(&BigInt::from(*self), scale, out)?,
            Meaning::Date => write!(out, "\"{}\"", EPOCH.checked_add(SignedDuration::from_hours(24 * self))?.date())?,
            Meaning::Time(unit) => write!(out, "\"{}\"", EPOCH.checked_add(unit(*self))?.time())?,
            Meaning::Timestamp { unit, is_utc } => {
                write!(out, "\"{}{}\"", EPOCH.checked_add(unit(*self))?, if is_utc { "Z" } else { "" })?;
            }
            Meaning::Plain | Meaning::Text | Meaning::Uuid | Meaning::Float16 => write!(out, "{self}")?,
        }
        Ok(())
    }
}

/// The timestamps of Spark and Impala: the nanoseconds within a day, and a Julian day.
impl WriteJson for Int96 {
    fn write_json(&self, _: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        let [low, high, day] = <[u32; 3]>::try_from(self.data())?.map(i64::from);
        let days = SignedDuration::from_hours(24 * (day - JULIAN_DAY_OF_EPOCH));
        Ok(write!(out, "\"{}\"", EPOCH.checked_add(days + SignedDuration::from_nanos((high << 32) | low))?)?)
    }
}

impl WriteJson for f32 {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        f64::from(*self).write_json(meaning, out)
    }
}

impl WriteJson for f64 {
    fn write_json(&self, _: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        let [nan, infinity, negative_infinity] = NonFinite::ALL;
        let number = match *self {
            Self::INFINITY => infinity,
            Self::NEG_INFINITY => negative_infinity,
            other if other.is_nan() => nan,
            finite => return Ok(serde_json::to_writer(out, &finite)?),
        };
        Ok(out.write_all(number.stored.as_bytes())?)
    }
}

impl WriteJson for ByteArray {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        let bytes = self.data();
        match meaning {
            Meaning::Text => Ok(serde_json::to_writer(out, str::from_utf8(bytes)?)?),
            Meaning::Uuid => Ok(write!(out, "\"{}\"", uuid::Uuid::from_slice(bytes)?)?),
            Meaning::Float16 => half::f16::from_le_bytes(bytes.try_into()?).to_f64().write_json(meaning, out),
            Meaning::Decimal { scale } => write_decimal(&BigInt::from_signed_bytes_be(bytes), scale, out),
            _ => Ok(write!(out, "\"{}\"", STANDARD.encode(bytes))?),
        }
    }
}

impl WriteJson for FixedLenByteArray {
    fn write_json(&self, meaning: Meaning, out: &mut Vec<u8>) -> Decoded<()> {
        ByteArray::write_json(self, meaning, out)
    }
}

fn write_decimal(unscaled: &BigInt, scale: i32, out: &mut Vec<u8>) -> Decoded<()> {
    let scale = usize::try_from(scale)?;
    let digits = format!("{:0>width$}", unscaled.magnitude().to_string(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if unscaled.sign() == Sign::Minus { "-" } else { "" };
    let point = if scale == 0 { "" } else { "." };
    Ok(write!(out, "{sign}{whole}{point}{fraction}")?)
}
