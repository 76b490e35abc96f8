//! Keeps other programs' objects from spoiling a listing.
//!
//! A store allows any key, but `object_store` fails a whole listing for one that is no path to it, such as `a//b`. It has no
//! option for that. kuberaft never writes such a key, so those entries are removed before the library reads the response.

use bytes::Bytes;
use hyper::Uri;
use object_store::path::Path as ObjectPath;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

/// The elements that list an object or a folder, each with the child that names it: first in S3 and Google Cloud Storage, and then
/// in Azure.
const ENTRIES: [(&str, &str); 4] =
    [("Contents", "Key"), ("CommonPrefixes", "Prefix"), ("Blob", "Name"), ("BlobPrefix", "Name")];

pub(crate) fn is_listing(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2" || pair == "comp=list"))
}

/// Returns the listing without the entries that the library would refuse. One that is no XML is left for the library to report.
pub(crate) fn without_foreign_keys(listing: &Bytes) -> Bytes {
    std::str::from_utf8(listing).ok().and_then(filter).map_or_else(|| listing.clone(), Bytes::from)
}

fn filter(listing: &str) -> Option<String> {
    let mut reader = Reader::from_str(listing);
    let mut kept = String::with_capacity(listing.len());
    loop {
        let start = usize::try_from(reader.buffer_position()).ok()?;
        let entry = match reader.read_event().ok()? {
            Event::Eof => return Some(kept),
            Event::Start(tag) => {
                ENTRIES.into_iter().find(|(entry, _)| tag.local_name().as_ref() == *entry).zip(Some(tag))
            }
            _ => None,
        };
        if let Some((_, tag)) = &entry {
            reader.read_to_end(tag.name()).ok()?;
        }
        let text = listing.get(start..usize::try_from(reader.buffer_position()).ok()?)?;
        if entry.is_none_or(|((_, child), _)| !is_foreign(text, child)) {
            kept.push_str(text);
        }
    }
}

fn is_foreign(entry: &str, child: &str) -> bool {
    let mut reader = Reader::from_str(entry);
    while let Ok(event) = reader.read_event() {
        match event {
            Event::Start(tag) if tag.local_name().as_ref() == child => {
                let Ok(escaped) = reader.read_text(tag.name()) else { break };
                return !unescape(&escaped).is_ok_and(|key| ObjectPath::parse(key).is_ok());
            }
            Event::Eof => break,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_are_no_paths_are_removed() {
        let listing = |entries: &str| {
            format!(
                "<?xml version=\"1.0\"?>\n<List><Prefix>kv/</Prefix>{entries}<Next>a//b&amp;</Next></List>"
            )
        };
        for (entry, child) in ENTRIES {
            let of = |key: &str| format!("<{entry}><Size>1</Size><{child}>{key}</{child}></{entry}>");
            let own = [of("kv/a.snapshot"), of("kv/log/"), of("kv/a &amp; ü")].concat();
            let foreign = ["kv//", "kv/../", "kv/.", "kv/a&#10;b", "kv/a&#x0;b", "kv/a\tb"].map(of).concat();
            let mixed = Bytes::from(listing(&[&*foreign, &own, &foreign].concat()));
            assert_eq!(without_foreign_keys(&mixed), listing(&own), "{entry}");
        }
        let broken = Bytes::from("<List><Contents></List>");
        assert_eq!(without_foreign_keys(&broken), broken);
    }
}
