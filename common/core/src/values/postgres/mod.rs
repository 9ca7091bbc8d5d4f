//! PostgreSQL's types, and the text and binary forms of their values.
mod arrays;
pub mod binary;
mod decode;
mod encode;
mod origin;
mod print;
mod setting;
mod types;

pub use self::{
    decode::{Decoder, Value},
    encode::{Encoder, with_length},
    origin::Origin,
    setting::Setting,
    types::{Base, PgType},
};
use crate::runtime::error::{Condition, Error, Result};

/// The form in which a value travels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    Binary,
}

impl Format {
    /// The formats of `count` values. No code means text, and a single one applies to all.
    pub fn of_codes(codes: &[i16], count: usize) -> Result<Vec<Self>> {
        let of = |code: &i16| match code {
            0 => Ok(Self::Text),
            1 => Ok(Self::Binary),
            _ => Err(Error::invalid(format!("unknown format code {code}")).with(Condition::BadArgument)),
        };
        match codes {
            [] => Ok(vec![Self::Text; count]),
            [code] => Ok(vec![of(code)?; count]),
            _ if codes.len() == count => codes.iter().map(of).collect(),
            _ => Err(Error::invalid(format!("{} format codes were sent for {count} values", codes.len()))
                .with(Condition::ProtocolViolation)),
        }
    }

    /// Its number in the protocol.
    #[must_use]
    pub fn code(self) -> i16 {
        i16::from(self == Self::Binary)
    }
}
