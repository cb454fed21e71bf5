//! Fuzzes protocol frames and the requests in them.

use shoal_protocol::calls;
use shoal_protocol::{read_frame, write_frame};

/// Checks that frames re-encode to the same bytes, and that parsing their bodies never panics.
pub fn frames(mut bytes: &[u8]) {
    let input = bytes;
    let mut written = Vec::new();
    while let Ok(Some(body)) = read_frame(&mut bytes) {
        write_frame(&mut written, &body).expect("a frame that was read is within the size limit");
        drop(serde_json::from_slice::<calls::RequestHeader>(&body));
        drop(serde_json::from_slice::<calls::Hello>(&body));
        drop(serde_json::from_slice::<calls::Create>(&body));
        drop(serde_json::from_slice::<calls::Exec>(&body));
        drop(serde_json::from_slice::<calls::Update>(&body));
        drop(serde_json::from_slice::<calls::Kill>(&body));
    }
    assert!(input.starts_with(&written));
}
