use super::*;
use crate::sys::tests::recording::Recording;

const LABEL: &str = "system_u:object_r:container_file_t:s0:c1,c2";

fn labeled(label: &str) -> Rootfs {
    Rootfs {
        layers: vec!["/l".into()],
        directory: "/r".into(),
        mount_label: label.into(),
        ..Rootfs::default()
    }
}

#[test]
fn both_mount_interfaces_get_the_label() {
    let (fake, rootfs) = (Recording::new(&[]), labeled(LABEL));
    detached(&fake, &rootfs, 0).expect("a mount");
    let calls = fake.lines().join("\n");
    assert!(calls.contains(&format!("context={LABEL}")), "{calls}");
    let text = options_text(rootfs.layers.iter().cloned(), &rootfs);
    assert!(text.ends_with(&format!(",context=\"{LABEL}\"")), "{text}");
}

#[test]
fn a_label_cannot_add_mount_options() {
    assert!(validate(&RootSource::Overlay(labeled(LABEL))).is_ok());
    assert!(validate(&RootSource::Overlay(labeled("s0\",lowerdir=/,x=\""))).is_err());
}
