use super::*;

#[test]
fn table_columns_fit_their_widest_cell() {
    let cells = |cells: [&str; 6]| cells.map(str::to_owned);
    let text = table(&[
        cells(["ID", "PID", "STATUS", "BUNDLE", "CREATED", "OWNER"]),
        cells(["a-long-container-id", "5", "running", "/b", "t", "root"]),
    ]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0].find("PID"), lines[1].find('5'));
    assert_eq!(lines[0].find("OWNER"), lines[1].find("root"));
}
