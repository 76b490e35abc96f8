//! Keys and values in JSON.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::de::{self, MapAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes in JSON: a string if they are UTF-8, otherwise `{"base64": "…"}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Text(pub Bytes);

const BASE64: &str = "base64";

impl Text {
    /// Copies the bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok(text) = std::str::from_utf8(&self.0) {
            return serializer.serialize_str(text);
        }
        let mut object = serializer.serialize_struct("Text", 1)?;
        object.serialize_field(BASE64, &BASE64_STANDARD.encode(&self.0))?;
        object.end()
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or {\"base64\": \"…\"}")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Text, E> {
        Ok(Text(Bytes::copy_from_slice(text.as_bytes())))
    }

    fn visit_string<E: de::Error>(self, text: String) -> Result<Text, E> {
        Ok(Text(text.into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Text, A::Error> {
        let Some((name, encoded)) = map.next_entry::<String, String>()? else {
            return Err(de::Error::missing_field(BASE64));
        };
        if name != BASE64 {
            return Err(de::Error::unknown_field(&name, &[BASE64]));
        }
        if let Some(name) = map.next_key::<String>()? {
            return Err(de::Error::unknown_field(&name, &[]));
        }
        let wrong = |_| de::Error::custom("`base64` is not standard base64 with padding");
        BASE64_STANDARD.decode(encoded).map(|bytes| Text(bytes.into())).map_err(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bytes: &'static [u8], json: &str) {
        let text = Text(Bytes::from_static(bytes));
        assert_eq!(serde_json::to_string(&text).unwrap(), json);
        assert_eq!(serde_json::from_str::<Text>(json).unwrap(), text);
    }

    #[test]
    fn bytes_are_a_string_or_base64() {
        check("grün".as_bytes(), r#""grün""#);
        check(b"a\"\n", r#""a\"\n""#);
        check(&[0xff, 0], r#"{"base64":"/wA="}"#);
    }

    #[test]
    fn anything_else_is_refused() {
        for json in
            ["1", "null", "{}", r#"{"base64":"?"}"#, r#"{"hex":"00"}"#, r#"{"base64":"","x":""}"#, "[0]"]
        {
            assert!(serde_json::from_str::<Text>(json).is_err(), "{json}");
        }
    }
}
