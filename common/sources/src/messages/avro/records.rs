//! Reads Avro records into columns, by the names and aliases of their fields. A field goes directly into its array if it
//! can. The others of a record form a JSON object, which is read as a JSON message is.
use std::sync::Arc;

use ancho_core::{
    convert::{EpochUnit, common_type, convert, match_names},
    text_types::TextType,
};
use ancho_files::jsonl::messages::{self, Objects};
use arrow::{
    array::{ArrayRef, AsArray, StringViewArray, new_null_array},
    datatypes::{DataType, Field, Fields},
};

use super::{
    arrays::{self, Builder},
    input::{Input, Read, mismatch},
    json,
    schema::{Member, Schema, Type},
};

/// For each member, the index of its column.
pub(super) fn places(members: &[Member], columns: &[&str]) -> Vec<Option<usize>> {
    let mut places = match_names(columns, &members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>());
    for (index, member) in members.iter().enumerate() {
        if places[index].is_none() {
            let mut former = member.aliases.iter().filter_map(|alias| columns.iter().position(|name| name == alias));
            places[index] = former.find(|column| !places.contains(&Some(*column)));
        }
    }
    places
}

/// Adds the schema's fields to `columns`, and widens those that it shares.
pub(crate) fn add_columns(schema: &Schema, columns: &mut Vec<Field>) {
    let Type::Record(members) = schema.get(schema.root) else { return };
    let places = places(members, &columns.iter().map(|column| column.name().as_str()).collect::<Vec<_>>());
    for (member, place) in members.iter().zip(places) {
        let new = arrays::column(schema, member.id, &member.name);
        let Some(place) = place else {
            columns.push(new);
            continue;
        };
        let old = &columns[place];
        let marks = [TextType::of(old), TextType::of(&new)];
        let common = common_type(old.data_type(), new.data_type());
        columns[place] = match common.filter(|_| !marks.contains(&Some(TextType::Json))) {
            Some(common) if marks[0] == marks[1] => old.clone().with_data_type(common),
            Some(common) => Field::new(old.name(), common, true),
            None => TextType::Json.mark(Field::new(old.name(), DataType::Utf8View, true)),
        };
    }
}

/// Where the values of a member go.
enum Route<'s> {
    Direct(usize, Box<Builder<'s>>),
    /// Under this key, which has its quotes.
    Json(String),
}

/// Reads each datum as one row.
///
/// # Errors
/// What is wrong with one of them, without saying which.
pub(super) fn read(schema: &Schema, data: &[&[u8]], fields: &Fields, epochs: EpochUnit) -> Result<Objects, String> {
    let Type::Record(members) = schema.get(schema.root) else {
        let texts = data.iter().map(|datum| json::to_json(schema, datum)).collect::<Result<Vec<_>, _>>()?;
        return messages::read(&texts.iter().map(String::as_str).collect::<Vec<_>>(), fields, epochs);
    };
    let places = places(members, &fields.iter().map(|field| field.name().as_str()).collect::<Vec<_>>());
    let mut routes = Vec::new();
    let mut through_json = Vec::new();
    for (member, place) in members.iter().zip(places) {
        routes.push(match place.map(|at| (at, Builder::new(schema, member.id, &fields[at], data.len()))) {
            Some((column, Some(builder))) => Route::Direct(column, Box::new(builder)),
            Some((column, None)) => {
                through_json.push(column);
                Route::Json(serde_json::Value::from(fields[column].name().as_str()).to_string())
            }
            None => Route::Json(member.quoted.clone()),
        });
    }
    let has_json = routes.iter().any(|route| matches!(route, Route::Json(_)));
    let (mut objects, mut object, mut ends) = (String::new(), String::new(), vec![0]);
    for datum in data {
        record(schema, members, &mut routes, datum, &mut object).map_err(mismatch)?;
        if has_json {
            objects.push_str(&object);
            ends.push(objects.len());
        }
    }
    let mut columns: Vec<Option<ArrayRef>> = vec![None; fields.len()];
    let mut rest = new_null_array(&DataType::Utf8View, data.len());
    if has_json {
        let texts: Vec<&str> = ends.windows(2).map(|pair| &objects[pair[0]..pair[1]]).collect();
        let own: Fields = through_json.iter().map(|column| fields[*column].clone()).collect();
        let read = messages::read(&texts, &own, epochs)?;
        for (column, array) in through_json.into_iter().zip(read.columns) {
            columns[column] = Some(array);
        }
        rest = read.rest;
    }
    for route in routes {
        if let Route::Direct(column, builder) = route {
            let field = &fields[column];
            let array = finished(*builder, field).map_err(|cause| format!("column {}: {cause}", field.name()))?;
            columns[column] = Some(array);
        }
    }
    let columns = columns.into_iter().zip(fields.iter());
    let columns = columns.map(|(array, field)| array.unwrap_or_else(|| new_null_array(field.data_type(), data.len())));
    Ok(Objects { columns: columns.collect(), rest })
}

/// Replaces `object` with the members that go through JSON.
fn record(
    schema: &Schema,
    members: &[Member],
    routes: &mut [Route<'_>],
    datum: &[u8],
    object: &mut String,
) -> Read<()> {
    let mut input = Input::new(datum);
    object.clear();
    object.push('{');
    for (member, route) in members.iter().zip(routes) {
        match route {
            Route::Direct(_, builder) => builder.read(&mut input)?,
            Route::Json(key) => {
                object.extend([key.as_str(), ":"]);
                json::write(schema, member.id, &mut input, object, 1)?;
                object.push(',');
            }
        }
    }
    json::close(object, '}');
    input.end()
}

fn finished(builder: Builder<'_>, field: &Field) -> Result<ArrayRef, String> {
    let own = builder.finish().map_err(|error| error.to_string())?;
    let array = convert(&own, &Field::new("", own.data_type().clone(), true), field.data_type());
    let array = array.map_err(|bad| bad.message)?;
    match (TextType::of(field), array.as_string_view_opt()) {
        (Some(own), Some(texts)) => {
            let parsed = texts.iter().map(|text| text.map(|text| own.parse(text)).transpose());
            Ok(Arc::new(parsed.collect::<Result<StringViewArray, _>>().map_err(|error| error.message)?))
        }
        _ => Ok(array),
    }
}
