//! The settings as `pg_settings` lists them.
use ancho_core::postgres::Setting;

use super::{
    postgresql::{self, Effect},
    settings::Settings,
};

/// A name in the case that PostgreSQL shows.
#[must_use]
pub fn spelled(name: &str) -> &str {
    ["DateStyle", "IntervalStyle", "TimeZone"].into_iter().find(|own| own.eq_ignore_ascii_case(name)).unwrap_or(name)
}

/// All but the custom ones, by name.
#[must_use]
pub fn all(settings: &Settings) -> Vec<Setting> {
    let defaults = settings.defaults();
    let own = Settings::names().filter(|name| postgresql::find(name).is_none());
    let own = own.filter_map(|name| {
        let (value, default) = (settings.get(name).ok()?, defaults.get(name).ok()?);
        let milliseconds = |text: &str| super::values::duration(text).unwrap_or_default().as_millis().to_string();
        let listed =
            Setting { name: spelled(name), is_read_only: super::settings::is_read_only(name), ..Setting::default() };
        Some(if name.ends_with("_timeout") {
            let (value, default) = (milliseconds(&value), milliseconds(&default));
            Setting { value, default, vartype: "integer", unit: Some("ms"), range: Some(("0", "2147483647")), ..listed }
        } else {
            let vartype = match default.as_str() {
                "on" | "off" => "bool",
                number if number.parse::<i32>().is_ok() => "integer",
                _ => "string",
            };
            Setting { value, default, vartype, ..listed }
        })
    });
    let others = postgresql::all().iter().map(|parameter| Setting {
        name: parameter.name,
        value: settings.value_of(parameter),
        default: match parameter.effect {
            Effect::ReadOnly => settings.value_of(parameter),
            _ => parameter.default.to_owned(),
        },
        vartype: parameter.vartype,
        unit: Some(parameter.unit).filter(|unit| !unit.is_empty()),
        range: parameter.range(),
        labels: parameter.labels(),
        is_read_only: parameter.effect == Effect::ReadOnly,
    });
    let mut all: Vec<Setting> = own.chain(others).collect();
    all.sort_by_cached_key(|listed| listed.name.to_ascii_lowercase());
    all
}
