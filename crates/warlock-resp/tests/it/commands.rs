//! The command builder.

use warlock_resp::{Command, encode_request};

#[test]
fn arguments_keep_their_bytes_and_their_limits() {
    let long = "1".repeat(1000);
    let command = Command::new("set").arg(b"a\r\n\0").args(["", &long]).number(-7);
    let words: [&[u8]; 5] = [b"set", b"a\r\n\0", b"", long.as_bytes(), b"-7"];
    assert_eq!(Vec::from_iter(command.words()), words);
    assert_eq!(command.name(), b"set");
    let (mut encoded, mut expected) = (Vec::new(), Vec::new());
    command.encode(&mut encoded);
    encode_request(words.into_iter(), &mut expected);
    assert!(encoded == expected && encoded.len() <= command.encoded_length_max());
}

#[test]
fn debug_does_not_show_arguments() {
    assert_eq!(format!("{:?}", Command::new("AUTH").arg("secret")), "AUTH (1 arguments)");
}
