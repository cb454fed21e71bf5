use super::*;
use std::sync::mpsc::channel;

#[test]
fn push_rejects_jobs_over_the_limit_and_one_thread_keeps_order() {
    let pool = ThreadPool::new("test", 1, 2);
    let (release, gate) = channel::<()>();
    let (said, receiver) = channel::<u32>();
    let (entered, inside) = channel::<()>();
    assert!(pool.push(Box::new(move || {
        entered.send(()).expect("test listens");
        gate.recv().expect("test releases");
    })));
    inside.recv().expect("first job runs");
    for number in [1, 2] {
        let said = said.clone();
        assert!(pool.push(Box::new(move || said.send(number).expect("test listens"))));
    }
    assert!(!pool.push(Box::new(|| {})));
    release.send(()).expect("job waits");
    assert_eq!([receiver.recv(), receiver.recv()], [Ok(1), Ok(2)]);
}
