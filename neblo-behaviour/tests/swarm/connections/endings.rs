//! The time limits of a connection's end, and its result.

use super::*;

#[test]
fn shutdown_waits_for_slow_relays_and_not_for_a_late_reader() {
    run(async |net| {
        let members =
            net.start_circle_with(5, async |it| Ok((it.with_relay_rate(Some(30_000)).start().await?, ()))).await;
        let (_listener, caller, callee) = connect(members[1].handle(), members[2].handle()).await;
        let sizes = [[300_000].as_slice(), &[60_000; 20]].concat();
        for size in &sizes {
            caller.open_stream().await.unwrap().write_all(&vec![7; *size]).await.unwrap();
        }
        let began = net.elapsed();
        members[2].host().shutdown().await.unwrap();
        assert!(net.elapsed() - began > 35 * SECOND, "it has outlasted the limit for a stall");
        for size in sizes {
            assert_eq!(read_all(&mut callee.accept_stream().await.unwrap()).await.unwrap().len(), size);
        }
    });
}

#[test]
fn shutdown_reports_an_earlier_loss_unless_close_has() {
    for closes in [false, true] {
        run(async |net| {
            let nodes = net.start_nodes(5).await;
            let handle = nodes[2].handle().clone().with_resume_timeout(20 * SECOND);
            let (_listener, caller, _callee) = connect(nodes[1].handle(), &handle).await;
            nodes[1].kill();
            caller.open_stream().await.unwrap().write_all(b"lost").await.unwrap();
            assert_eq!(net.wait_until(async || caller.is_closed()).await.as_secs(), 20);
            assert!(!closes || caller.close().await.is_err());
            assert_eq!(handle.shutdown().await.is_ok(), closes);
        });
    }
}

#[test]
fn close_fails_if_the_other_end_has_restarted_or_is_silent_for_30_s() {
    for restarts in [false, true] {
        run(async |net| {
            let mut nodes = net.start_nodes(5).await;
            let (_listener, caller, _callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
            nodes[1].restart().await;
            let _again = nodes[1].handle().listen(if restarts { "test" } else { "other" }).await.unwrap();
            let began = net.elapsed();
            assert_eq!(caller.close().await.unwrap_err().kind(), ErrorKind::ConnectionAborted);
            assert!(net.elapsed() - began <= 31 * SECOND);
        });
    }
}

#[test]
fn a_writer_that_is_cancelled_in_a_flush_has_not_finished() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (mut near, mut far) = open(&caller, &callee).await;
        let writing = async move { while near.write_all(&[7; 5_000]).await.and(near.flush().await).is_ok() {} };
        assert!(net.clock().timeout(SECOND, writing).await.is_err());
        assert_eq!(read_all(&mut far).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
}
