//! Parses an Avro schema. Its types refer to each other by index, so a type can contain itself.
use std::collections::HashMap;

use arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType, TimeUnit};
use serde_json::Value;

/// An index into the types of a schema.
pub(super) type Id = usize;

#[derive(Debug, Clone)]
pub(super) enum Type {
    Null,
    Boolean,
    Integer(Integer),
    Float,
    Double,
    String,
    /// A `fixed` has a size.
    Bytes(Option<usize>),
    Enum(Vec<String>),
    Decimal {
        size: Option<usize>,
        precision: u8,
        scale: i8,
    },
    /// A string, or a `fixed` of 16 bytes.
    Uuid {
        is_fixed: bool,
    },
    Duration,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Vec<Member>),
    /// The JSON of a default. It has no data.
    Constant(String),
}

/// What an `int` or a `long` stands for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Integer {
    Plain,
    Date,
    Time(TimeUnit),
    Timestamp { unit: TimeUnit, is_local: bool },
}

impl Integer {
    /// An `int` is a `BIGINT` too, since a later schema may promote it.
    pub(super) fn data_type(self) -> DataType {
        match self {
            Self::Plain => DataType::Int64,
            Self::Date => DataType::Date32,
            Self::Time(_) => DataType::Time64(TimeUnit::Nanosecond),
            Self::Timestamp { unit, is_local } => DataType::Timestamp(unit, (!is_local).then(|| "UTC".into())),
        }
    }
}

/// A field of a record.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) name: String,
    /// The name as a JSON string.
    pub(super) quoted: String,
    pub(super) aliases: Vec<String>,
    pub(super) default: Option<Value>,
    pub(super) id: Id,
}

/// The schema with which data was written.
#[derive(Debug, Clone)]
pub(crate) struct Schema {
    types: Vec<Type>,
    /// The full name of each record, as a JSON string.
    names: HashMap<Id, String>,
    pub(super) root: Id,
}

impl Schema {
    /// The last text is the schema. Those before it define the types that it refers to.
    pub(crate) fn parse(texts: &[String]) -> Result<Self, String> {
        let (mut parser, mut root) = (Parser::default(), Err("it is empty".to_owned()));
        for text in texts {
            // The JSON parser limits the nesting.
            let json = serde_json::from_str::<Value>(text).map_err(|error| format!("it is not JSON: {error}"))?;
            root = Ok(parser.parse(&json, "")?);
        }
        Ok(Self { types: parser.types, names: parser.names, root: root? })
    }

    pub(super) fn get(&self, id: Id) -> &Type {
        &self.types[id]
    }

    pub(super) fn add(&mut self, own: Type) -> Id {
        self.types.push(own);
        self.types.len() - 1
    }

    pub(super) fn replace(&mut self, id: Id, own: Type) {
        self.types[id] = own;
    }

    /// The quoted name of a union's branch, if it is a record whose JSON another branch could have written.
    pub(super) fn tag(&self, branches: &[Id], branch: Id) -> Option<&str> {
        let mut objects = branches.iter().filter(|id| matches!(self.get(**id), Type::Record(_) | Type::Map(_)));
        objects.nth(1)?;
        self.names.get(&branch).map(String::as_str)
    }

    /// For a union of one type and perhaps `null`: that type and the index of its branch. Otherwise the type itself.
    pub(super) fn unwrapped(&self, id: Id) -> (Id, Option<usize>) {
        let Type::Union(branches) = self.get(id) else { return (id, None) };
        let mut others = branches.iter().enumerate().filter(|(_, branch)| !matches!(self.get(**branch), Type::Null));
        match (others.next(), others.next()) {
            (Some((index, only)), None) => (*only, Some(index)),
            _ => (id, None),
        }
    }
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    named: HashMap<String, Id>,
    names: HashMap<Id, String>,
}

impl Parser {
    fn add(&mut self, own: Type) -> Id {
        self.types.push(own);
        self.types.len() - 1
    }

    fn parse(&mut self, json: &Value, namespace: &str) -> Result<Id, String> {
        let own = match (json, json["type"].as_str()) {
            (Value::String(name), _) => return self.by_name(name, &Value::Null, namespace),
            (Value::Array(branches), _) => {
                Type::Union(branches.iter().map(|branch| self.parse(branch, namespace)).collect::<Result<_, _>>()?)
            }
            (_, Some("array")) => Type::Array(self.parse(&json["items"], namespace)?),
            (_, Some("map")) => Type::Map(self.parse(&json["values"], namespace)?),
            (_, Some(kind @ ("record" | "error" | "enum" | "fixed"))) => return self.define(kind, json, namespace),
            (_, Some(name)) => return self.by_name(name, json, namespace),
            (Value::Object(_), None) => return self.parse(&json["type"], namespace),
            _ => return Err("a type is missing".to_owned()),
        };
        Ok(self.add(own))
    }

    /// As the specification says, an unknown or invalid logical type is ignored.
    fn by_name(&mut self, name: &str, json: &Value, namespace: &str) -> Result<Id, String> {
        let own = match (name, json["logicalType"].as_str().unwrap_or_default()) {
            ("null", _) => Type::Null,
            ("boolean", _) => Type::Boolean,
            ("int", "date") => Type::Integer(Integer::Date),
            ("int", "time-millis") => Type::Integer(Integer::Time(TimeUnit::Millisecond)),
            ("long", "time-micros") => Type::Integer(Integer::Time(TimeUnit::Microsecond)),
            ("long", logical) => Type::Integer(timestamp(logical).unwrap_or(Integer::Plain)),
            ("int", _) => Type::Integer(Integer::Plain),
            ("float", _) => Type::Float,
            ("double", _) => Type::Double,
            ("string", "uuid") => Type::Uuid { is_fixed: false },
            ("string", _) => Type::String,
            ("bytes", _) => decimal(json, None).unwrap_or(Type::Bytes(None)),
            _ => {
                let known = self.named.get(&qualified(name, namespace)).or_else(|| self.named.get(name));
                return known.copied().ok_or_else(|| format!("the type {name:?} is not defined"));
            }
        };
        Ok(self.add(own))
    }

    fn define(&mut self, kind: &str, json: &Value, namespace: &str) -> Result<Id, String> {
        let name = json["name"].as_str().ok_or_else(|| format!("a type {kind} has no name"))?;
        let name = qualified(name, json["namespace"].as_str().unwrap_or(namespace));
        let id = self.add(Type::Null);
        self.named.insert(name.clone(), id);
        let lacks = |what: &str| format!("the type {name:?} has no valid {what}");
        let own = match kind {
            "enum" => Type::Enum(strings(&json["symbols"]).ok_or_else(|| lacks("symbols"))?),
            "fixed" => {
                let size = json["size"].as_u64().and_then(|size| usize::try_from(size).ok());
                match (size.ok_or_else(|| lacks("size"))?, json["logicalType"].as_str()) {
                    (16, Some("uuid")) => Type::Uuid { is_fixed: true },
                    (12, Some("duration")) => Type::Duration,
                    _ => decimal(json, size).unwrap_or(Type::Bytes(size)),
                }
            }
            _ => {
                let inner = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                let mut members: Vec<Member> = Vec::new();
                for field in json["fields"].as_array().ok_or_else(|| lacks("fields"))? {
                    let own = field["name"].as_str().filter(|own| members.iter().all(|other| other.name != *own));
                    members.push(Member {
                        name: own.ok_or_else(|| lacks("name for one of its fields"))?.to_owned(),
                        quoted: field["name"].to_string(),
                        aliases: strings(&field["aliases"]).unwrap_or_default(),
                        default: field.get("default").cloned(),
                        id: self.parse(&field["type"], inner)?,
                    });
                }
                self.names.insert(id, Value::from(name.as_str()).to_string());
                Type::Record(members)
            }
        };
        self.types[id] = own;
        Ok(id)
    }
}

fn strings(json: &Value) -> Option<Vec<String>> {
    json.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn timestamp(logical: &str) -> Option<Integer> {
    let plain = logical.strip_prefix("local-");
    let unit = match plain.unwrap_or(logical) {
        "timestamp-millis" => TimeUnit::Millisecond,
        "timestamp-micros" => TimeUnit::Microsecond,
        "timestamp-nanos" => TimeUnit::Nanosecond,
        _ => return None,
    };
    Some(Integer::Timestamp { unit, is_local: plain.is_some() })
}

fn decimal(json: &Value, size: Option<usize>) -> Option<Type> {
    let precision = u8::try_from(json["precision"].as_u64()?).ok()?;
    let scale = i8::try_from(json["scale"].as_u64().unwrap_or(0)).ok()?;
    let is_valid = (1..=DECIMAL256_MAX_PRECISION).contains(&precision) && scale.unsigned_abs() <= precision;
    (json["logicalType"] == "decimal" && is_valid).then_some(Type::Decimal { size, precision, scale })
}
