//! Spellings that etcd's gateway accepts and the library for Protocol Buffers does not.

use kuberaft_types::internal::shown_name;
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;
use tonic::Status;

/// Returns the messages in the library's spelling, or `None` if they have that or are no JSON, so that its errors name
/// positions in what the client has sent.
pub(super) fn corrected(json: &[u8], kind: &MessageDescriptor) -> Result<Option<Vec<u8>>, Status> {
    let (mut corrected, mut has_changed) = (Vec::new(), false);
    for message in serde_json::Deserializer::from_slice(json).into_iter() {
        let Ok(mut message) = message else { return Ok(None) };
        has_changed |= correct(&mut message, &Kind::Message(kind.clone()))?;
        corrected.extend(format!("{message}\n").into_bytes());
    }
    Ok(has_changed.then_some(corrected))
}

/// Returns whether it has changed `value`.
fn correct(value: &mut Value, kind: &Kind) -> Result<bool, Status> {
    match (value, kind) {
        (Value::Array(items), _) => {
            items.iter_mut().try_fold(false, |has_changed, item| Ok(correct(item, kind)? || has_changed))
        }
        (Value::Object(fields), Kind::Message(message)) => {
            fields.iter_mut().try_fold(false, |has_changed, (name, value)| {
                let field = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name));
                Ok(field.map_or(Ok(false), |field| correct(value, &field.kind()))? || has_changed)
            })
        }
        // `base64` and other MIME encoders wrap their lines.
        (Value::String(base64), Kind::Bytes) if base64.contains(['\r', '\n']) => {
            base64.retain(|character| !matches!(character, '\r' | '\n'));
            Ok(true)
        }
        (Value::String(name), Kind::Enum(known)) if known.get_value_by_name(name).is_none() => {
            let names: Vec<_> = known.values().map(|value| value.name().to_owned()).collect();
            // The library would ignore an unknown value, by which a misspelt compare would test another condition.
            let Some(meant) = names.iter().find(|known| known.eq_ignore_ascii_case(name)) else {
                let (kind, name, names) = (known.name(), shown_name(name), names.join(", "));
                return Err(Status::invalid_argument(format!("unknown {kind} \"{name}\": expected {names}")));
            };
            name.clone_from(meant);
            Ok(true)
        }
        _ => Ok(false),
    }
}
