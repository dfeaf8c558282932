//! Pagination of lists.

/// The default page size, which is more than fits on a screen.
const PAGE: u32 = 50;

/// The largest page size, which is about half a MiB of JSON.
const PAGE_MAX: u32 = 1_000;

/// The page size for a client's optional `limit`.
pub fn page_size(limit: Option<u32>) -> u32 {
    limit.unwrap_or(PAGE).clamp(1, PAGE_MAX)
}

/// Reads one page. `read` is called with the maximum number of entries to read. Returns the entries and, if more
/// follow, the cursor of the last entry.
pub async fn page<T, C, E, F: Future<Output = Result<Vec<T>, E>>>(
    limit: Option<u32>,
    read: impl FnOnce(u32) -> F,
    cursor: impl FnOnce(&T) -> C,
) -> Result<(Vec<T>, Option<C>), E> {
    let limit = page_size(limit);
    let mut entries = read(limit + 1).await?;
    let has_more = entries.len() > limit as usize;
    entries.truncate(limit as usize);
    let next = entries.last().filter(|_| has_more).map(cursor);
    Ok((entries, next))
}
