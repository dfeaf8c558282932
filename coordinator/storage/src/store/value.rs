//! The values of rows that are inserted many at a time. Each database binds them in its own way.

/// One value of a row. A missing value keeps its type, because Postgres gets each column as a typed array.
#[derive(Debug, derive_more::From)]
pub(super) enum Value {
    #[from(i64, Option<i64>)]
    Number(Option<i64>),
    #[from(String, Option<String>)]
    Text(Option<String>),
    #[from(Vec<u8>, Option<Vec<u8>>)]
    Bytes(Option<Vec<u8>>),
    #[from(bool)]
    Flag(Option<bool>),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        super::sql(number).into()
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Self {
        i64::from(number).into()
    }
}

/// Builds a row, an array of [`Value`], from numbers, texts, bytes and flags.
macro_rules! row {
    ($($value:expr),+ $(,)?) => {
        [$($crate::store::value::Value::from($value)),+]
    };
}

pub(super) use row;
