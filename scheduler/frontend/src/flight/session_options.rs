//! The actions on sessions, with the messages of Flight.proto that arrow-flight lacks.
use std::collections::BTreeMap;

use ancho_core::error::{Condition, Error, ErrorKind, Result};
use prost::{Message, Oneof};

use super::call::Call;
use crate::{
    caller::RequestId,
    session::{Settings, quoted},
};

/// Both `SetSessionOptionsRequest` and `GetSessionOptionsResult`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SessionOptions {
    #[prost(btree_map = "string, message", tag = "1")]
    options: BTreeMap<String, OptionValue>,
}

/// Without a value it resets the option.
#[derive(Clone, PartialEq, Message)]
struct OptionValue {
    #[prost(oneof = "Value", tags = "1, 2, 3, 4, 5")]
    value: Option<Value>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Value {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(bool, tag = "2")]
    Flag(bool),
    #[prost(sfixed64, tag = "3")]
    Integer(i64),
    #[prost(double, tag = "4")]
    Float(f64),
    #[prost(message, tag = "5")]
    List(TextList),
}

#[derive(Clone, PartialEq, Message)]
struct TextList {
    #[prost(string, repeated, tag = "1")]
    values: Vec<String>,
}

/// Names only the options that were not set.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SetSessionOptionsResult {
    #[prost(btree_map = "string, message", tag = "1")]
    errors: BTreeMap<String, Code>,
}

/// A message of one enumeration: the error of an option, or `CloseSessionResult`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Code {
    #[prost(int32, tag = "1")]
    value: i32,
}

const INVALID_NAME: Code = Code { value: 1 };
const INVALID_VALUE: Code = Code { value: 2 };
const CANNOT_BE_SET: Code = Code { value: 3 };
const CLOSED: Code = Code { value: 1 };

/// Most options in one request.
const MAX_OPTIONS: usize = 100;

impl Call {
    pub(super) async fn set_session_options(&self, request: SessionOptions) -> Result<SetSessionOptionsResult> {
        if request.options.len() > MAX_OPTIONS {
            return Err(Error::invalid(format!("at most {MAX_OPTIONS} session options can be set at once")));
        }
        let mut errors = BTreeMap::new();
        for (given, value) in request.options {
            let Ok(name) = Settings::key(&given) else {
                errors.insert(given, INVALID_NAME);
                continue;
            };
            if let Err(error) = self.set_option(&name, value.value).await {
                // A code could not name the remedy.
                if error.has_condition(Condition::WrongState) {
                    return Err(error);
                }
                let is_bad = matches!(error.kind, ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Unsupported);
                errors.insert(given, if is_bad { INVALID_VALUE } else { CANNOT_BE_SET });
            }
        }
        Ok(SetSessionOptionsResult { errors })
    }

    async fn set_option(&self, name: &str, value: Option<Value>) -> Result<()> {
        let text = match value {
            None => None,
            Some(Value::Text(text)) => Some(text).filter(|text| !text.is_empty()),
            Some(Value::Flag(flag)) => Some(flag.to_string()),
            Some(Value::Integer(number)) => Some(number.to_string()),
            Some(Value::Float(number)) => Some(number.to_string()),
            Some(Value::List(list)) if name == "search_path" => {
                Some(list.values.iter().map(|schema| quoted(schema)).collect::<Vec<_>>().join(","))
            }
            Some(Value::List(_)) => return Err(Error::invalid(format!("{name} takes no list"))),
        };
        match text {
            // The statement checks that the schema exists.
            Some(schema) if name == "schema" => {
                let sql = format!("USE SCHEMA {}", quoted(&schema));
                self.statements.update_text(&sql, None, RequestId::default()).await.map(|_| ())
            }
            text => self.lease.session().set(name, text.as_deref()),
        }
    }

    pub(super) fn session_options(&self) -> Result<SessionOptions> {
        self.check_session_open()?;
        let settings = &self.statements.context().settings;
        let mut options = BTreeMap::new();
        for name in Settings::names() {
            options.insert(name.to_owned(), OptionValue { value: Some(Value::Text(settings.get(name)?)) });
        }
        Ok(SessionOptions { options })
    }

    pub(super) fn close_session(&self) -> Result<Code> {
        self.check_session_open()?;
        self.lease.close();
        Ok(CLOSED)
    }

    fn check_session_open(&self) -> Result<()> {
        if self.lease.was_closed() { Err(Error::not_found("the session of the cookie is closed")) } else { Ok(()) }
    }
}
