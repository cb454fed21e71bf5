use super::*;

#[test]
fn parsers_accept_the_kernel_formats() {
    assert_eq!(parse_ranges("0-2,5\n"), [0, 1, 2, 5]);
    assert_eq!(parse_ranges("\n"), [0u16; 0]);
    assert_eq!(parse_number("max\n"), u64::MAX);
    assert_eq!(
        parse_flat_keyed("a 1\nb x\n"),
        BTreeMap::from([("a".into(), 1)])
    );
    let read = parse_pressure(
            "some avg10=1.50 avg60=0.10 avg300=0.00 total=42\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=7\n",
        )
        .expect("pressure");
    assert_eq!(
        (read.some.avg10, read.some.total, read.full.total),
        (1.5, 42, 7)
    );
}

#[test]
fn stats_serialize_with_runc_field_names() {
    let json = serde_json::to_value(Stats::default()).expect("json");
    assert_eq!(
        json["memory"]["usage"],
        serde_json::json!({"limit": 0, "failcnt": 0})
    );
    assert_eq!(
        json["cpu"]["usage"],
        serde_json::json!({"kernel": 0, "user": 0})
    );
    assert!(json["memory"].get("kernelTCP").is_some() && json["hugetlb"].is_object());
}
