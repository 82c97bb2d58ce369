//! Keys and passwords that are read from files.

use std::fmt;
use std::path::Path;

use crate::Error;

/// The size limit of a secret. A private key in PEM format fits.
const SECRET_BYTES_MAX: u64 = 64 * 1_024;

/// A key or password. `Debug` does not show it.
#[derive(Clone)]
pub struct Secret(String);

impl Secret {
    /// Reads a secret from a file, and trims the white space around it. `field` is the name of the setting, for errors.
    ///
    /// Returns an error if the file cannot be read, is empty, exceeds 64 KiB, or contains anything but printable ASCII
    /// and line breaks. The error names the file but never shows its content.
    pub fn from_file(field: &'static str, path: &Path) -> Result<Self, Error> {
        let invalid = |problem: &str| Error::invalid_setting(field, format!("{}: {problem}", path.display()));
        let size = std::fs::metadata(path).map_err(|error| invalid(&error.to_string()))?.len();
        if size > SECRET_BYTES_MAX {
            return Err(invalid(&format!("the file has {size} bytes; a secret may have at most {SECRET_BYTES_MAX}")));
        }
        let text = input::file::read_text(path).map_err(|error| invalid(&error.to_string()))?;
        let text = text.trim();
        if text.is_empty() {
            return Err(invalid("the file is empty; expected a secret"));
        }
        let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n'));
        if is_printable { Ok(Secret(text.to_owned())) } else { Err(invalid("printable ASCII expected")) }
    }

    /// Returns the secret's text. Use it only to authenticate, and never log it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Secret, Error> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("key");
        std::fs::write(&path, bytes).expect("a file");
        Secret::from_file("secret_key_file", &path)
    }

    #[test]
    fn a_byte_order_mark_and_white_space_are_removed() {
        let secret = read("\u{feff}test_sk_1\u{a0}\r\n".as_bytes()).expect("a secret");
        assert_eq!(secret.expose(), "test_sk_1");
        assert_eq!(format!("{secret:?}"), "Secret(…)");
    }

    #[test]
    fn an_invalid_secret_is_rejected_without_being_shown() {
        for bytes in [&b""[..], b" \n", b"test\0sk_live", b"\xff\xfe", "열쇠".as_bytes()] {
            let error = read(bytes).expect_err("no secret");
            assert_eq!(error.field, "secret_key_file");
            assert!(!error.message.contains("sk_live"), "{error}");
        }
        assert!(read(&[b'k'; 65_537]).is_err());
        let missing = Secret::from_file("secret_key_file", Path::new("/no/such/file")).expect_err("no file");
        assert!(missing.message.contains("/no/such/file"));
    }
}
