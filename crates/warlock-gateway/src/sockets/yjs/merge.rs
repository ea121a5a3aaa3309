//! Checks and merges Yjs updates. Only a [worker](super::worker) calls this.

use std::error::Error;

use yrs::block::{
    BLOCK_GC_REF_NUMBER, BLOCK_ITEM_DOC_REF_NUMBER, BLOCK_SKIP_REF_NUMBER, HAS_ORIGIN,
    HAS_PARENT_SUB, HAS_RIGHT_ORIGIN, ItemContent,
};
use yrs::encoding::read::Read as _;
use yrs::types::TypeRef;
use yrs::updates::decoder::{Decode as _, Decoder as _, DecoderV1};
use yrs::updates::encoder::Encode as _;
use yrs::{
    Any, Doc, ID, IdSet, OffsetKind, Options, ReadTxn as _, StateVector, Transact as _, Update,
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The bits of a block's first byte that say what it holds, and the highest kind that Yjs knows.
const KIND: u8 = 0b1_1111;
const KIND_MAX: u8 = 9;

/// Refuses an update that yrs or Yjs cannot apply.
pub(super) fn check(update: &[u8]) -> Outcome {
    check_blocks(update)?;
    merge(&StateVector::default().encode_v1(), &[update]).map(drop)
}

/// What `updates` have beyond the state vector `known`, and their own state vector.
pub(super) fn merge(known: &[u8], updates: &[impl AsRef<[u8]>]) -> Outcome<[Vec<u8>; 2]> {
    // The server counts as JavaScript does, and makes no change of its own.
    let options =
        Options { offset_kind: OffsetKind::Utf16, cleanup_formatting: false, ..Options::default() };
    let (doc, mut inserted, mut deleted) = (Doc::with_options(options), IdSet::new(), IdSet::new());
    let mut transaction = doc.transact_mut();
    for update in updates {
        let update = Update::decode_v1(update.as_ref())?;
        inserted.merge_with(update.insertions(true));
        deleted.merge_with(update.delete_set().clone());
        transaction.apply_update(update)?;
    }
    drop(transaction);
    let (transaction, known) = (doc.transact(), StateVector::decode_v1(known)?);
    let missing = transaction.encode_state_as_update_v1(&known);
    // The result may replace the updates in the store, so yrs is not taken at its word.
    let result = Update::decode_v1(&missing)?;
    let mut covered = result.insertions(true);
    known.iter().for_each(|(client, clock)| covered.insert(ID::new(*client, 0), *clock));
    if !inserted.diff(&covered).is_empty() || !deleted.diff(result.delete_set()).is_empty() {
        return Err("some of its changes would be lost".into());
    }
    Ok([missing, transaction.state_vector().encode_v1()])
}

/// Finds what yrs lets pass, and what would make Yjs throw in every client that loads the document.
fn check_blocks(update: &[u8]) -> Outcome {
    let mut decoder = DecoderV1::from(update);
    for _ in 0..decoder.read_var::<u32>()? {
        let blocks: u32 = decoder.read_var()?;
        let mut id = ID::new(decoder.read_client()?, decoder.read_var()?);
        for _ in 0..blocks {
            let length = match decoder.read_info()? {
                BLOCK_GC_REF_NUMBER | BLOCK_SKIP_REF_NUMBER => decoder.read_len()?,
                info => check_item(&mut decoder, id, info)?,
            };
            let end = id.clock.checked_add(length).filter(|_| length > 0);
            id.clock = end.ok_or("a block is empty or too long")?;
        }
    }
    for _ in 0..decoder.read_var::<u32>()? {
        decoder.read_client()?;
        for _ in 0..decoder.read_var::<u32>()? {
            let (clock, length) = (decoder.read_ds_clock()?, decoder.read_ds_len()?);
            clock
                .checked_add(length)
                .filter(|_| length > 0)
                .ok_or("a deletion is empty or too long")?;
        }
    }
    if decoder.read_to_end()?.is_empty() { Ok(()) } else { Err("bytes follow its end".into()) }
}

/// Reads the item with this id and first byte. Returns its length.
fn check_item(decoder: &mut DecoderV1<'_>, id: ID, info: u8) -> Outcome<u32> {
    let mut references = Vec::new();
    for _ in [HAS_ORIGIN, HAS_RIGHT_ORIGIN].iter().filter(|flag| info & **flag != 0) {
        references.push(decoder.read_left_id()?);
    }
    if references.is_empty() {
        match decoder.read_var::<u32>()? {
            0 => references.push(decoder.read_left_id()?),
            1 => drop(decoder.read_string()?),
            _ => return Err("an item has no parent".into()),
        }
        if info & HAS_PARENT_SUB != 0 {
            decoder.read_string()?;
        }
    }
    if references.iter().any(|it| it.client == id.client && it.clock >= id.clock) {
        return Err("an item refers to a later one of its own client".into());
    }
    if info & KIND == BLOCK_ITEM_DOC_REF_NUMBER {
        decoder.read_string()?;
        let has_options = matches!(decoder.read_any()?, Any::Map(_));
        return if has_options { Ok(1) } else { Err("a subdocument has no options".into()) };
    }
    match ItemContent::decode(decoder, info)? {
        // Only the first versions of Yjs wrote it, and yrs reads it differently.
        ItemContent::JSON(_) => Err("an item has the obsolete content JSON".into()),
        // Yjs reads a name after it, and yrs does not.
        ItemContent::Type(branch) if matches!(branch.type_ref(), TypeRef::XmlHook) => {
            Err("the type XmlHook is not supported".into())
        }
        ItemContent::Type(branch) if matches!(branch.type_ref().kind(), 7..) => Err(UNKNOWN.into()),
        _ if info & KIND > KIND_MAX => Err(UNKNOWN.into()),
        ItemContent::Deleted(length) => Ok(length),
        ItemContent::String(text) => Ok(text.as_str().encode_utf16().count().try_into()?),
        ItemContent::Any(values) => Ok(values.len().try_into()?),
        ItemContent::Binary(_)
        | ItemContent::Doc(..)
        | ItemContent::Embed(_)
        | ItemContent::Format(..)
        | ItemContent::Type(_) => Ok(1),
    }
}

const UNKNOWN: &str = "an item has a content that Yjs 13 does not know";
