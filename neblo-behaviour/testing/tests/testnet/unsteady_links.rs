//! Wi-Fi that hangs again and again.

use neblo_behaviour::internal::{Announcement, HandleExt, IncomingStream};

use super::*;

#[test]
fn streams_survive_the_stalls_of_a_line_that_has_stalled_before() {
    run_seeds(1..=3, async |net| {
        let nodes = net.start_nodes(6).await;
        let (server, laptop) = (&nodes[0], &nodes[5]);
        // A single stream shows each broken link, because it does not resume.
        let echo = |incoming: IncomingStream| async move {
            let (mut stream, mut byte) = (incoming.accept().await?, [0]);
            while stream.read(&mut byte).await? > 0 {
                stream.write_all(&byte).await?;
                stream.flush().await?;
            }
            Ok::<_, std::io::Error>(())
        };
        tokio::spawn(server.handle().incoming().for_each_concurrent(None, move |incoming| echo(incoming).map(drop)));
        let _offer =
            server.handle().offer_row(Announcement { secret: [7; 32], payload: vec![7], expiry_day: u32::MAX });
        let catalogue = laptop.handle().follow_rows();
        let mut survived = Vec::new();
        for _ in 0..8 {
            net.advance(30 * SECOND).await;
            let mut stream = laptop.handle().connect(&catalogue.list()[0], false).await.unwrap();
            let mut ask = async || {
                stream.write_all(&[7]).await?;
                stream.flush().await?;
                stream.read_exact(&mut [0]).await
            };
            ask().await.unwrap();
            net.isolate(laptop);
            net.advance(3 * SECOND).await;
            net.reconnect(laptop);
            net.advance(5 * SECOND).await;
            survived.push(ask().await.is_ok());
        }
        assert!(!survived[0] && !survived[2..].contains(&false), "{survived:?}");
    });
}
