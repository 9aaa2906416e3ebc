//! Circles of hosts.

use neblo_testing::Member;

use super::*;

#[test]
fn members_stop_die_restart_and_invite() {
    run(async |net| {
        let mut members = net.start_circle(6).await;
        assert_eq!(members[0].host().list_codes().await.unwrap().len(), 5);
        members[0].stop().await;
        members[1].kill();
        wait_for_ring(&net, members[2..].iter().map(Member::handle)).await;
        net.advance(HOUR / 6).await;

        members[0].restart().await;
        members[1].restart().await;
        assert_eq!(members[0].host().peer_id(), members[0].peer_id());
        let codes = members[0].host().list_codes().await.unwrap();
        assert!(codes.len() == 5 && codes.iter().all(|code| code.age >= HOUR / 6), "{codes:?}");
        members.push(net.add_member(&members[1]).await);
        wait_for_ring(&net, members.iter().map(Member::handle)).await;
        serve_greeting(members[0].handle()).await;
        expect_greeting(members[6].handle()).await;
    });
}

#[test]
fn each_start_of_a_member_runs_the_programs_own_code() {
    run(async |net| {
        let start = async |builder: neblo_host::Builder| {
            let host = builder.with_max_connections(16).start().await?;
            let day = host.clock().unix_day();
            Ok((host, day))
        };
        let mut members = net.start_circle_with(1, start).await;
        let first_day = *members[0].own();
        members[0].stop().await;
        net.advance(3 * 24 * HOUR).await;
        members[0].restart().await;
        assert_eq!(*members[0].own(), first_day + 3);
    });
}
