//! Forms of input, and what each is read as. The server's tests have those that reach a call.

use input::{contact, file, link, number, text, time};
use proptest::prelude::*;

#[test]
fn numbers_are_read_where_they_have_one_meaning() {
    for given in ["4500", " 4,500 won", "4,500원", "₩4,500", "KRW 4500.00", "４５００\n"] {
        assert_eq!(number::won(given), Some(4_500), "{given}");
    }
    for given in
        ["", "원", "45,00", "0,500", "4500,000", "4.000", "4.5", "-1", "+1", "4²", "4 500", "1E+11", "$45", "4천원"]
    {
        assert_eq!(number::won(given), None, "{given}");
    }
}

#[test]
fn the_encoding_of_a_file_is_found() {
    for bytes in [
        &b"\xea\xb0\x80\r"[..],
        b"\xef\xbb\xbf\xea\xb0\x80\n",
        b"\xff\xfe\x00\xac\n\x00",
        b"\xfe\xff\xac\x00\x00\n",
        b"\xb0\xa1\r\n",
    ] {
        assert_eq!(file::decode(bytes).unwrap(), "가\n", "{bytes:?}");
    }
    for bytes in [&b"PK\x03\x04\x14\x00"[..], b"a\0b\0", b"caf\xe9,"] {
        assert!(file::decode(bytes).is_err(), "{bytes:?}");
    }
    assert_eq!(file::in_charset(b"\xb0\xa1", "ISO-8859-1"), None);
}

#[test]
fn copied_blanks_are_replaced_outside_of_quotes_only() {
    let given = "# it's\n~a~=~\"~\\\"~\"~\nb='\\'~".replace('~', "\u{a0}");
    let second = file::parse(&given, |text| Err::<(), _>(text.replace('\u{a0}', "~")));
    assert_eq!(second.unwrap_err(), "# it's\n a = \"~\\\"~\" \nb='\\' ");
}

#[test]
fn no_character_is_cut_in_two() {
    assert_eq!([0, 1, 2, 3, 4, 5].map(|most| text::cut("가👍🏽🇰🇷", most)), ["", "가", "가", "가👍🏽", "가👍🏽", "가👍🏽🇰🇷"]);
}

#[test]
fn a_time_is_never_guessed() {
    assert_eq!(time::date_time("2027-12-31 24:00"), time::date_time("2028-01-01T00:00"));
    for given in [
        "2027-02-14T09",
        "2027-02-14T09:00-05:00",
        "2027-02-14 오후 9:00",
        "02/03/2027",
        "20270214",
        "9999-12-31T24:00",
    ] {
        assert_eq!(time::local(given), None, "{given}");
    }
    for given in ["2027-02-14 09:00", "2027-02-14 09:00 10:00", "2027-02-14T09:00 10:00"] {
        assert_eq!(time::moment(given), None, "{given}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// An answer may be sent back, and a call is read again by the node that it is passed on to.
    #[test]
    fn a_second_reading_changes_nothing(given in "(.|[ \r\n\u{200b}\u{200d}\u{3164}\u{301}\u{1100}\u{1161}a/.]){0,12}") {
        for read in [text::line, text::lines, text::plain] {
            prop_assert_eq!(read(&read(&given)), read(&given));
        }
        let _ = (link::token(&given), contact::phone(&given), contact::email(&given), time::local(&given), number::won(&given));
    }
}
