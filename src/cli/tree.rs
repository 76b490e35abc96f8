//! Draws keys as a tree, with a level for each `/`.

use bytes::Bytes;

use super::listing::shown;

/// Deeper levels are shown as one name, which bounds the recursion and the indentation.
const DEPTH_MAX: usize = 64;

/// Draws `keys`, which must be sorted.
pub(super) fn draw(keys: &[Bytes]) -> String {
    let mut text = String::new();
    branch(keys, 0, &mut Vec::new(), &mut text);
    text
}

/// Draws keys that share their first `skipped` bytes. `more` says for each level above whether a sibling follows.
fn branch(keys: &[Bytes], skipped: usize, more: &mut Vec<bool>, text: &mut String) {
    let depth = more.len();
    let name_end = |key: &Bytes| {
        let slash = key[skipped..].iter().position(|byte| *byte == b'/').filter(|_| depth < DEPTH_MAX);
        slash.map_or(key.len(), |at| skipped + at + 1)
    };
    let mut groups = keys.chunk_by(|a, b| a[skipped..name_end(a)] == b[skipped..name_end(b)]).peekable();
    while let Some(group) = groups.next() {
        let (end, has_sibling) = (name_end(&group[0]), groups.peek().is_some());
        text.extend(more.iter().skip(1).map(|more| if *more { "│   " } else { "    " }));
        text.extend((depth > 0).then_some(if has_sibling { "├── " } else { "└── " }));
        text.extend([shown(&group[0][skipped..end]).as_str(), "\n"]);
        // A key that ends here has its line already.
        let below = &group[usize::from(group[0].len() == end)..];
        more.push(has_sibling);
        branch(below, end, more, text);
        more.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_nested_by_their_slashes() {
        let keys = ["/a", "app", "app/", "app/db/host", "app/db/port", "app/name", "b//\n"].map(Bytes::from);
        let expected =
            "/\n└── a\napp\napp/\n├── db/\n│   ├── host\n│   └── port\n└── name\nb/\n└── /\n    └── \\n\n";
        assert_eq!(draw(&keys), expected);
        assert_eq!(draw(&[]), "");
        assert_eq!(draw(&["/".repeat(20_000).into()]).lines().count(), DEPTH_MAX + 1);
    }
}
