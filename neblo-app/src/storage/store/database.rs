//! Shares one connection among threads, with group commit: writes that wait at the same time share one transaction, and so one sync.
//!
//! The first writer of a group begins the transaction, lets the waiting writers add their changes, and commits. Each of those has a
//! savepoint, so its failure undoes no other change. No write returns before the commit, and no query sees an open transaction.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rusqlite::{Connection, DropBehavior, Error, Result, TransactionBehavior, ffi};

use super::log::repeat_id;

/// The result of a group's commit.
type Commit = Arc<OnceLock<Result<()>>>;

#[derive(Debug)]
pub(super) struct Database {
    state: Mutex<State>,
    /// Wakes its waiters when a group ends, and when no reader or no writer waits any more.
    changed: Condvar,
    /// Counts the writers that have not begun their work. They count before they have the lock.
    waiting_writers: AtomicUsize,
}

#[derive(Debug)]
struct State {
    connection: Connection,
    /// The group whose transaction is open.
    group: Option<Commit>,
    /// They go before the next group, so that writers cannot starve them.
    waiting_readers: usize,
}

impl Database {
    pub(super) fn new(connection: Connection) -> Self {
        let state = Mutex::new(State { connection, group: None, waiting_readers: 0 });
        Self { state, changed: Condvar::new(), waiting_writers: AtomicUsize::new(0) }
    }

    /// Runs `work` outside any transaction.
    pub(super) fn read<T>(&self, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
        work(&self.lock_between_groups().connection)
    }

    /// Runs a transaction without a sync.
    pub(super) fn write_lazily<T>(&self, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
        let connection = &mut self.lock_between_groups().connection;
        let changes = connection.total_changes();
        let value = begin(connection, "NORMAL", work)?;
        commit(connection, changes)?;
        Ok(value)
    }

    /// Runs `work` as a whole or not at all, and returns once it outlasts a power cut.
    pub(super) fn write<T>(&self, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
        let mut state = self.lock_for_writing();
        if let Some(group) = state.group.clone() {
            return self.join_group(state, &group, work);
        }
        let changes = state.connection.total_changes();
        let value = begin(&mut state.connection, "FULL", work)?;
        let group = self.gather_group(&mut state);
        // A member may have ended the group, and the next one may be open by now.
        if group.get().is_none() {
            let committed = commit(&state.connection, changes);
            self.end_group(&mut state, committed);
        }
        wait_for_commit(&group).map(|()| value)
    }

    /// Counts the steps of SQLite's virtual machine from now on.
    #[cfg(test)]
    pub(super) fn count_steps(&self) -> Arc<AtomicUsize> {
        let steps = Arc::new(AtomicUsize::new(0));
        let counted = steps.clone();
        let count = move || {
            counted.fetch_add(1, Ordering::Relaxed);
            false
        };
        self.lock_between_groups().connection.progress_handler(1, Some(count)).unwrap();
        steps
    }

    fn lock_between_groups(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if state.group.is_some() {
            state.waiting_readers += 1;
            self.changed.wait_while(&mut state, |state| state.group.is_some());
            state.waiting_readers -= 1;
            if state.waiting_readers == 0 {
                self.changed.notify_all();
            }
        }
        state
    }

    fn lock_for_writing(&self) -> MutexGuard<'_, State> {
        self.waiting_writers.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.group.is_none() && state.waiting_readers > 0);
        if self.waiting_writers.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.changed.notify_all();
        }
        state
    }

    /// Lets the waiting writers join the open transaction. That ends, because each thread joins once.
    fn gather_group(&self, state: &mut MutexGuard<'_, State>) -> Commit {
        let group = Commit::default();
        state.group = Some(group.clone());
        self.changed.wait_while(state, |_| group.get().is_none() && self.waiting_writers.load(Ordering::SeqCst) > 0);
        group
    }

    fn join_group<T>(
        &self,
        mut state: MutexGuard<'_, State>,
        group: &Commit,
        work: impl FnOnce(&Connection) -> Result<T>,
    ) -> Result<T> {
        let result = run_in_savepoint(&mut state.connection, work);
        // After some errors, such as a full disk, SQLite rolls the whole transaction back.
        if state.connection.is_autocommit() {
            let cause = result.as_ref().err().map_or(Error::InvalidQuery, copy_error);
            self.end_group(&mut state, Err(cause));
        }
        drop(state);
        let value = result?;
        wait_for_commit(group).map(|()| value)
    }

    fn end_group(&self, state: &mut State, committed: Result<()>) {
        if let Some(group) = state.group.take() {
            group.get_or_init(|| committed);
        }
        self.changed.notify_all();
    }
}

/// Runs `work` in a new transaction, which stays open if that succeeds.
fn begin<T>(connection: &mut Connection, synchronous: &str, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
    connection.pragma_update(None, "synchronous", synchronous)?;
    let mut transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let value = work(&transaction)?;
    transaction.set_drop_behavior(DropBehavior::Ignore);
    Ok(value)
}

/// Ends the open transaction, in any case. `changes` is the connection's count of changed rows before it.
fn commit(connection: &Connection, changes: u64) -> Result<()> {
    let marked = if connection.total_changes() == changes { Ok(()) } else { repeat_id(connection) };
    let committed = marked.and_then(|()| connection.execute_batch("COMMIT"));
    if !connection.is_autocommit() {
        let _has_failed_before = connection.execute_batch("ROLLBACK");
    }
    committed
}

fn run_in_savepoint<T>(connection: &mut Connection, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
    let savepoint = connection.savepoint()?;
    let value = work(&savepoint)?;
    savepoint.commit()?;
    Ok(value)
}

fn wait_for_commit(group: &Commit) -> Result<()> {
    group.wait().as_ref().copied().map_err(copy_error)
}

fn copy_error(error: &Error) -> Error {
    match error {
        Error::SqliteFailure(code, message) => Error::SqliteFailure(*code, message.clone()),
        other => Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ABORT), Some(other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    const WRITERS: usize = 20;

    /// Returns a database, and the number of its commits. Each costs one sync.
    fn open() -> (Database, Arc<AtomicUsize>) {
        let mut connection = Connection::open_in_memory().unwrap();
        connection.execute_batch("CREATE TABLE numbers (number INTEGER)").unwrap();
        let commits = Arc::new(AtomicUsize::new(0));
        let counted = commits.clone();
        let count = move || {
            counted.fetch_add(1, Ordering::SeqCst);
            false
        };
        connection.commit_hook(Some(count)).unwrap();
        (Database::new(connection), commits)
    }

    /// Lets all writers wait at the same time. Each adds a row, and then does `rest`.
    fn write_together(database: &Database, rest: impl Fn(&Connection) -> Result<()> + Sync) -> Vec<Result<()>> {
        let add = |db: &Connection| db.execute_batch("INSERT INTO numbers VALUES (1)").and_then(|()| rest(db));
        thread::scope(|threads| {
            let busy = database.state.lock();
            let writers: Vec<_> = (0..WRITERS).map(|_| threads.spawn(|| database.write(add))).collect();
            while database.waiting_writers.load(Ordering::SeqCst) < WRITERS {
                thread::yield_now();
            }
            drop(busy);
            writers.into_iter().map(|writer| writer.join().unwrap_or(Err(Error::InvalidQuery))).collect()
        })
    }

    fn count_rows(db: &Connection) -> Result<usize> {
        db.query_row("SELECT count(*) FROM numbers", [], |row| row.get::<_, u16>(0)).map(usize::from)
    }

    fn count_successes(results: &[Result<()>]) -> usize {
        results.iter().filter(|result| result.is_ok()).count()
    }

    #[test]
    fn writers_that_wait_together_share_one_commit() {
        let (database, commits) = open();
        assert_eq!(count_successes(&write_together(&database, |_| Ok(()))), WRITERS);
        assert_eq!(database.read(count_rows).unwrap(), WRITERS);
        assert_eq!(commits.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn a_writer_that_fails_or_panics_undoes_only_its_own_change() {
        let (database, _) = open();
        let turns = AtomicUsize::new(0);
        let results = write_together(&database, |_| match turns.fetch_add(1, Ordering::SeqCst) {
            0 | 5 => Err(Error::InvalidQuery),
            1 | 9 => std::panic::resume_unwind(Box::new(())),
            _ => Ok(()),
        });
        assert_eq!(count_successes(&results), WRITERS - 4);
        assert_eq!(database.read(count_rows).unwrap(), WRITERS - 4);
    }

    #[test]
    fn a_lost_transaction_fails_all_who_have_written_in_it() {
        let (database, _) = open();
        let turns = AtomicUsize::new(0);
        let results = write_together(&database, |db| match turns.fetch_add(1, Ordering::SeqCst) {
            4 => db.execute_batch("ROLLBACK").and(Err(Error::InvalidQuery)),
            _ => Ok(()),
        });
        assert_eq!(count_successes(&results), WRITERS - 5);
        assert_eq!(database.read(count_rows).unwrap(), WRITERS - 5);
    }

    #[test]
    fn a_failed_commit_fails_all_writers_and_no_query_sees_their_rows() {
        let (database, _) = open();
        database.state.lock().connection.commit_hook(Some(|| true)).unwrap();
        thread::scope(|threads| {
            let writing = threads.spawn(|| write_together(&database, |_| Ok(())));
            while !writing.is_finished() {
                assert_eq!(database.read(count_rows).unwrap(), 0);
            }
            assert_eq!(count_successes(&writing.join().unwrap()), 0);
        });
    }
}
