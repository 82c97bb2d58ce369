//! The options of the waiting-room page, and the addresses to which it may send users.

use super::{Error, OptionValues};

const URL_BYTES_MAX: usize = 2_048;

/// `waiting_room.*`.
#[derive(Clone, Debug)]
pub struct WaitingRoomConfig {
    /// `waiting_room.return_urls`.
    pub return_urls: Vec<String>,
    /// `waiting_room.color`, as red, green and blue.
    pub color: [u8; 3],
}

impl WaitingRoomConfig {
    pub(super) fn from_options(values: &OptionValues) -> Result<WaitingRoomConfig, Error> {
        let return_urls = values.list("waiting_room.return_urls")?;
        if let Some(invalid_url) =
            return_urls.iter().find(|url| url.contains(['?', '#']) || origin_and_path(url).is_none())
        {
            let expected =
                format!("URLs without a query, such as \"https://tickets.example.com/buy\", not {invalid_url:?}");
            return Err(values.invalid_value_error("waiting_room.return_urls", expected));
        }
        let mut color = [0; 3];
        let text = values.text("waiting_room.color")?;
        if text.trim().strip_prefix('#').is_none_or(|digits| hex::decode_to_slice(digits, &mut color).is_err()) {
            return Err(values.invalid_value_error(
                "waiting_room.color",
                "# and six hexadecimal digits, such as \"#0b6b4f\"".into(),
            ));
        }
        Ok(WaitingRoomConfig { return_urls, color })
    }

    /// Returns whether `url` has the origin of a listed URL, and the same path or one below it.
    pub fn allows_return_url(&self, url: &str) -> bool {
        let Some((origin, path)) = origin_and_path(url) else { return false };
        self.return_urls.iter().filter_map(|listed| origin_and_path(listed)).any(|(listed_origin, listed_path)| {
            let rest = path.strip_prefix(listed_path.trim_end_matches('/'));
            origin == listed_origin && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

/// Returns the normalized origin and the path of an HTTP URL. Returns `None` for any URL that a browser or a web server
/// could resolve to another origin or path.
fn origin_and_path(url: &str) -> Option<(String, &str)> {
    if url.len() > URL_BYTES_MAX || url.contains(|c: char| c.is_control() || c.is_whitespace() || c == '\\') {
        return None;
    }
    let (scheme, rest) = url.split(['?', '#']).next()?.split_once("://")?;
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let scheme = scheme.to_ascii_lowercase();
    let default_port = match scheme.as_str() {
        "https" => ":443",
        "http" => ":80",
        _ => return None,
    };
    let host = host.strip_suffix(default_port).unwrap_or(host).to_ascii_lowercase();
    let is_host =
        !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:[]".contains(&byte));
    let decoded = path.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/").replace("%5c", "/");
    (is_host && !decoded.contains("/..")).then(|| (format!("{scheme}://{host}"), path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(setting: &str) -> Result<WaitingRoomConfig, Error> {
        let mut values = OptionValues::defaults();
        values.set_from_flag(&format!("waiting_room.{setting}"))?;
        WaitingRoomConfig::from_options(&values)
    }

    #[test]
    fn a_return_url_must_be_at_or_below_a_listed_one() {
        let room = config("return_urls=https://shop.example/buy/, http://localhost:3000").expect("valid");
        for (url, expected) in [
            ("https://shop.example/buy", true),
            ("https://shop.example/buy/좌석?next=/../a#b", true),
            ("HTTPS://Shop.Example:443/buy?show=1", true),
            ("http://localhost:3000", true),
            ("http://localhost:3000/any/path", true),
            ("http://localhost:30001/", false),
            ("http://localhost:3000@other.example/", false),
            ("http://localhost:3000\\@other.example/", false),
            ("http://shop.example/buy", false),
            ("https://shop.example/", false),
            ("https://shop.example/buyers", false),
            ("https://shop.example.other.example/buy", false),
            ("https://other.example/?https://shop.example/buy", false),
            ("https://shop.example/buy/../out", false),
            ("https://shop.example/buy/%2E%2e/out", false),
            ("https://shop.example/buy/.\t./out", false),
            ("https://shop.example/buy/a%2f..%2f..%2fout", false),
            ("//shop.example/buy", false),
            ("javascript://shop.example/buy", false),
            ("", false),
        ] {
            assert_eq!(room.allows_return_url(url), expected, "{url}");
        }
        assert!(!room.allows_return_url(&format!("https://shop.example/buy/{}", "a".repeat(URL_BYTES_MAX))));
        assert!(!config("return_urls=").expect("valid").allows_return_url("https://shop.example/"));
    }

    #[test]
    fn wrong_values_are_rejected_with_the_name_of_their_option() {
        assert_eq!(config("color=#FFd400").expect("valid").color, [0xff, 0xd4, 0]);
        for setting in [
            "color=red",
            "color=#fff",
            "color=#12345g",
            "return_urls=shop.example",
            "return_urls=https://*.example",
            "return_urls=https://shop.example/?a=1",
        ] {
            let error = config(setting).expect_err(setting).to_string();
            assert!(error.contains(setting.split('=').next().expect("a key")), "{error}");
        }
    }
}
