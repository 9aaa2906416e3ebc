use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use neblo_behaviour::{Ask, Failure, Handle, Migration, OverlayAddr, RangeChange, Responder, Role};

pub(crate) const PUT: u16 = 2000;
pub(crate) const GET: u16 = 2001;

/// Call this before `subscribe`, and spawn the returned future.
pub(crate) async fn store_values(neblo: &Handle) -> Result<impl Future<Output = ()> + use<>, Failure> {
    let values = Arc::new(Mutex::new(HashMap::<OverlayAddr, Vec<u8>>::new()));
    let (stored, read) = (values.clone(), values.clone());
    let sender = neblo.clone().without_anonymity(); // a node that leaves has no anonymous paths
    let on_put = move |_: &Handle, put: Ask, responder: Responder| {
        stored.lock().unwrap().entry(put.to).or_insert(put.payload);
        responder.respond(Some(vec![]));
    };
    let on_get = move |_: &Handle, get: Ask, responder: Responder| {
        responder.respond(read.lock().unwrap().get(&get.to).cloned());
    };
    let on_range = async move |change| {
        let RangeChange::Migration(Migration { range, role: Role::Primary, .. }) = change else {
            return Ok(()); // this store has no other copies
        };
        let mut moving: Vec<_> = values.lock().unwrap().extract_if(|to, _| range.contains(*to)).collect();
        while !moving.is_empty() {
            let first = moving.len().saturating_sub(32);
            let sending = moving[first..].iter().map(|(to, value)| sender.ask(*to, PUT, value.clone()));
            if let Some(failure) = join_all(sending).await.into_iter().find_map(Result::err) {
                values.lock().unwrap().extend(moving); // the next call sends them
                return Err(failure);
            }
            moving.truncate(first);
        }
        Ok(())
    };
    neblo.set_request_receiver(PUT, on_put).await?;
    neblo.set_request_receiver(GET, on_get).await?;
    neblo.handle_ranges(on_range).await
}
