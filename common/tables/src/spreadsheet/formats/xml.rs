//! Streams the XML files (parts) in a workbook's zip archive. Entities that a document declares are never expanded.

use std::borrow::Cow;

use quick_xml::events::{BytesStart, Event};

use super::archive::{Archive, read_error_message};
use super::damaged_file_error;
use crate::message::LocalizedMessage;

/// The parser keeps the name of each open element in memory, so the depth and the names are limited.
const DEPTH_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 1_000;

/// A piece of an XML document. An empty element has a start and an end.
#[derive(Clone, Copy)]
pub enum XmlEvent<'a> {
    /// The name without its prefix, and the element.
    Start(&'a str, &'a BytesStart<'a>),
    End(&'a str),
    Text(&'a str),
}

/// Calls `visit` for each piece of a part, and stops at its first error.
///
/// Hancell, a Korean spreadsheet program, and others write some elements twice: with their own extensions in
/// `mc:Choice`, and without them in `mc:Fallback`. Only the latter are visited.
pub fn walk(
    archive: &mut Archive<'_>,
    part_index: usize,
    mut visit: impl FnMut(XmlEvent<'_>) -> Result<(), LocalizedMessage>,
) -> Result<(), LocalizedMessage> {
    let mut open_choices = 0;
    let mut visit = |event: XmlEvent<'_>| {
        match event {
            XmlEvent::Start("Choice", _) => open_choices += 1,
            XmlEvent::End("Choice") => open_choices -= 1,
            _ if open_choices == 0 => return visit(event),
            _ => {}
        }
        Ok(())
    };
    let malformed = |error: &dyn std::fmt::Display| damaged_file_error("a workbook", error);
    let mut reader = quick_xml::Reader::from_reader(archive.open_part(part_index)?);
    reader.config_mut().expand_empty_elements = true;
    let mut buffer = Vec::new();
    let mut depth = 0;
    loop {
        buffer.clear();
        // The size limit applies to each tag or text, so restart its count.
        reader.get_mut().get_mut().restart_item_size_count();
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(element)) => {
                depth += 1;
                if depth > DEPTH_MAX || element.name().into_inner().len() > NAME_BYTES_MAX {
                    return Err(malformed(&"its XML is nested too deeply, or has too long a name"));
                }
                visit(XmlEvent::Start(element.local_name().into_inner(), &element))?;
            }
            Ok(Event::End(element)) => {
                visit(XmlEvent::End(element.local_name().into_inner()))?;
                depth -= 1;
                if depth == 0 {
                    // The checksum is verified at the end of the part.
                    let rest = std::io::copy(reader.get_mut(), &mut std::io::sink());
                    return rest.map(drop).map_err(|error| read_error_message(&error));
                }
            }
            Ok(Event::Text(text)) => visit(XmlEvent::Text(&text.xml10_content()))?,
            Ok(Event::CData(text)) => visit(XmlEvent::Text(&text.xml10_content()))?,
            Ok(Event::GeneralRef(name)) => visit(XmlEvent::Text(&unescaped(&format!("&{};", &*name))))?,
            // A program that streams its rows may leave the root element open.
            Ok(Event::Eof) if depth > 1 => return Err(malformed(&"a part ends inside an element")),
            Ok(Event::Eof) => return Ok(()),
            Ok(_) => {}
            Err(quick_xml::Error::Io(error)) => return Err(read_error_message(&error)),
            Err(error) => return Err(malformed(&error)),
        }
    }
}

/// Returns the values of attributes, whatever their prefix is.
pub fn attributes<'a, const N: usize>(element: &'a BytesStart<'_>, names: [&str; N]) -> [Option<Cow<'a, str>>; N] {
    let mut values = [const { None }; N];
    // The parser's check for duplicate attributes is off, because it would keep every name in memory.
    for attribute in element.attributes().with_checks(false).flatten() {
        let name = attribute.key.local_name().into_inner();
        if let Some(index) = names.iter().position(|wanted| *wanted == name).filter(|index| values[*index].is_none()) {
            let has_reference = attribute.value.contains('&');
            values[index] = Some(if has_reference { unescaped(&attribute.value).into() } else { attribute.value });
        }
    }
    values
}

pub fn attribute<'a>(element: &'a BytesStart<'_>, name: &str) -> Option<Cow<'a, str>> {
    let [value] = attributes(element, [name]);
    value
}

/// Resolves character references and the five entities of XML. A text with other entities stays as it is.
fn unescaped(text: &str) -> String {
    quick_xml::escape::unescape(text).map_or_else(|_| text.to_owned(), |text| text.into_owned())
}
