//! A store of blocks. Each block has copies at the address that is its hash, and every node that receives it checks the hash.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use example_nodes::Shelf;
use futures::future::try_join_all;
use neblo_behaviour::{Ask, Failure, Handle, OverlayAddr, Recipients, Responder};

/// The port of the store.
const PORT: u16 = 4000;
/// First byte of a request.
const PUT: u8 = 1;
const GET: u8 = 2;

/// The address of a block. No other block can have the same one.
pub(crate) fn address_of(block: &[u8]) -> OverlayAddr {
    OverlayAddr::hash(&[b"block", block])
}

fn put_request(block: &[u8]) -> Vec<u8> {
    [&[PUT], block].concat()
}

/// Installs the store on a node. Call this before the node subscribes.
pub(crate) async fn install(handle: &Handle, copies: u8) -> Result<Arc<Shelf>> {
    let shelf = Shelf::new(PORT, copies, put_request);
    let kept = shelf.clone();
    handle
        .set_request_receiver(PORT, move |_: &Handle, ask: Ask, responder: Responder| {
            responder.respond(answer(&kept, &ask));
        })
        .await?;
    shelf.keep_copies(handle).await?;
    Ok(shelf)
}

/// Handles a request. `None` refuses it, so that another owner's response wins.
fn answer(shelf: &Shelf, ask: &Ask) -> Option<Vec<u8>> {
    match ask.payload.split_first()? {
        (&PUT, block) if address_of(block) == ask.to => {
            shelf.put(ask.to, ask.copy, block.to_vec());
            Some(Vec::new())
        }
        (&GET, []) => shelf.get(ask.to, ask.copy),
        _ => None,
    }
}

/// Stores a block. Returns once all owners have confirmed their copies.
pub(crate) async fn put(handle: &Handle, copies: u8, block: &[u8]) -> Result<OverlayAddr> {
    let address = address_of(block);
    let request = put_request(block);
    let asked = (0..copies).map(|copy| handle.ask_copies(Recipients::Only(copy), address, PORT, request.clone()));
    try_join_all(asked).await.context("a block was not stored: put it once more")?;
    Ok(address)
}

/// Reads a block from the first owner that has it.
pub(crate) async fn get(handle: &Handle, copies: u8, address: OverlayAddr) -> Result<Vec<u8>> {
    let block = handle.ask_copies(copies, address, PORT, [GET]).await.map_err(|failure| match failure {
        Failure::Refused => anyhow::anyhow!("no owner has block {address}: is the address right?"),
        other => anyhow::Error::new(other).context(format!("block {address} could not be read; try again")),
    })?;
    ensure!(address_of(&block) == address, "an owner changed block {address}: ask for another copy");
    Ok(block)
}
