use super::*;
use std::os::fd::AsFd;

#[test]
fn receive_returns_the_last_message_of_a_peer_that_closed_with_unread_data() {
    let (ours, theirs) = pair().expect("pair");
    send(ours.as_fd(), b"unread").expect("sent");
    send(theirs.as_fd(), b"last words").expect("sent");
    drop(theirs);
    let mut buffer = [0u8; 32];
    assert_eq!(
        receive_whole(ours.as_fd()).expect("received"),
        b"last words"
    );
    assert_eq!(receive_whole(ours.as_fd()).expect("closed"), b"");
    assert_eq!(receive(ours.as_fd(), &mut buffer).expect("closed"), 0);
}
