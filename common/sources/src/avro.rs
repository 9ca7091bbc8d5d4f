//! Settings of the Avro library, which are fixed for the process once it has parsed a schema.
use apache_avro::{
    AvroResult,
    validator::{RecordFieldNameValidator, set_record_field_name_validator},
};

struct AnyName;

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

/// Call it before parsing a schema. Writers name fields after columns, with letters that Avro does not allow.
pub(crate) fn allow_any_field_name() {
    // Every call but the first is refused.
    let _ = set_record_field_name_validator(Box::new(AnyName));
}
