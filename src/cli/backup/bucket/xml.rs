//! Prepares a service's XML for `rusty-s3`, which reads only AWS's namespace.

const NAMESPACE: &str = r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;

/// Moves every element into AWS's namespace. Google's lists have another, and some services name
/// none. No attribute of these documents has data, so all are dropped.
pub(super) fn in_s3_namespace(document: &str) -> String {
    let mut moved = String::new();
    let mut namespace = NAMESPACE;
    for piece in document.split('<').skip(1) {
        moved.push('<');
        match piece.split_once('>').filter(|_| !piece.starts_with(['?', '!', '/'])) {
            Some((tag, text)) => {
                let name = tag.split(|it: char| it.is_whitespace() || it == '/').next();
                let end = if tag.ends_with('/') { "/>" } else { ">" };
                moved.extend([name.unwrap_or_default(), std::mem::take(&mut namespace), end, text]);
            }
            None => moved.push_str(piece),
        }
    }
    moved
}

#[cfg(test)]
mod tests {
    use rusty_s3::actions::ListObjectsV2;

    use super::*;

    #[test]
    fn list_is_read_in_any_namespace() {
        for own in ["", NAMESPACE, "\n xmlns='http://doc.s3.amazonaws.com/2006-03-01'"] {
            let list = format!(
                "\u{feff}<?xml version='1.0' encoding='UTF-8'?><ListBucketResult{own}><Prefix />\
                 <Contents{own}><Key>a xmlns='b'>&amp;</Key><Generation>1</Generation></Contents>\
                 </ListBucketResult>"
            );
            let page = ListObjectsV2::parse_response(&in_s3_namespace(&list)).expect(own);
            assert_eq!(page.contents[0].key, "a xmlns='b'>&");
        }
    }
}
