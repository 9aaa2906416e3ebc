use neblo_behaviour::Clock;

use super::*;

const MB: u64 = 1_000_000;

struct Download {
    choice: SourceChoice,
    offers: Offers,
    keeper: PeerId,
    now: Instant,
}

impl Download {
    /// Begins at the growing copy of the only keeper.
    fn begin() -> Self {
        let keeper = PeerId::random();
        let offers = Offers { has_publisher: true, holders: Vec::new(), keepers: vec![keeper], slowest_relay: None };
        let mut download = Self { choice: SourceChoice::default(), offers, keeper, now: Clock::system().now() };
        assert_eq!(download.choose(), Source::Growing(keeper));
        download
    }

    /// Begins at the row of a whole copy.
    fn begin_at_whole_copy() -> Self {
        let mut download = Self::begin();
        download.offers.holders = vec![Holder { keeper: download.keeper, is_whole: true }];
        download.open_whole_copy();
        download
    }

    fn open_whole_copy(&mut self) {
        assert_eq!(self.choose(), Source::Listed);
        self.choice.record_listed(Row { key: [1; 32], holder: self.offers.holders.first().copied() });
    }

    fn choose(&mut self) -> Source {
        self.choice.choose(&self.offers)
    }

    fn end(&mut self, ending: Ending) -> Source {
        self.choice.record_end(ending, self.now);
        self.choose()
    }

    fn run(&mut self, rate: u64, remaining: u64) -> Step {
        self.now += RETRY.longest;
        self.choice.record_sample(Sample { bytes: rate * TRIAL_SAMPLE_TIME.as_secs(), waited: TRIAL_SAMPLE_TIME });
        self.choice.review(&self.offers, remaining, self.now)
    }

    fn answer(&mut self, lacking: u64, remaining: u64) -> Step {
        self.choice.record_answer(self.keeper, Some(lacking), remaining, self.now)
    }
}

#[test]
fn a_whole_copy_comes_first_and_a_stalled_one_last() {
    let mut download = Download::begin();
    download.offers.holders = vec![Holder { keeper: download.keeper, is_whole: true }];
    assert_eq!(download.choose(), Source::Listed);
    download.choice.record_listed(Row { key: [1; 32], holder: download.offers.holders.first().copied() });
    assert_eq!(download.run(MB, 20 * MB), Step::Stay);
    download.offers.holders[0].is_whole = false;
    assert_eq!(download.choose(), Source::Growing(download.keeper));
    assert_eq!(download.end(Ending::Unanswered), Source::Publisher);
    assert_eq!(download.end(Ending::Unanswered), Source::Listed);
}

#[test]
fn a_running_download_moves_to_a_keeper_that_has_caught_up() {
    let mut download = Download::begin();
    assert_eq!(download.end(Ending::Unanswered), Source::Listed);
    assert_eq!(download.run(MB, 50 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(80 * MB, 50 * MB), Step::Stay);
    assert_eq!(download.choice.review(&download.offers, 50 * MB, download.now), Step::Stay);
    assert_eq!(download.run(MB, 40 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(40 * MB, 40 * MB), Step::Move);
    assert_eq!(download.choose(), Source::Growing(download.keeper));
    assert_eq!(download.run(MB, 30 * MB), Step::Stay);
    assert_eq!(download.end(Ending::Broken), Source::Growing(download.keeper), "a relay has died");
}

#[test]
fn a_slow_keeper_has_the_download_only_while_the_publisher_is_no_faster() {
    let mut download = Download::begin();
    assert_eq!(download.run(MB, 20 * MB), Step::Stay);
    assert_eq!(download.run(MB, 900 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(0, 900 * MB), Step::Move);
    assert_eq!(download.choose(), Source::Publisher);
    assert_eq!(download.run(2 * MB, 800 * MB), Step::Stay);
    assert_eq!(download.run(MB, 700 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(0, 700 * MB), Step::Move);
    download.choose();
    assert_eq!(download.run(MB, 600 * MB), Step::Stay);
    assert_eq!(download.run(MB / 2, 500 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(0, 500 * MB), Step::Move);
}

#[test]
fn a_download_that_has_caught_up_with_its_keeper_leaves_the_publishers_path_alone() {
    let rate = MB / 20;
    let mut download = Download::begin();
    assert_eq!(download.run(rate, 4 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(4 * MB - MB / 4, 4 * MB), Step::Stay);
    assert_eq!(download.run(rate, 3 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(MB, 3 * MB), Step::Move, "the keeper has more than it sends");
    assert_eq!(download.choose(), Source::Publisher);

    let mut download = Download::begin();
    assert_eq!(download.run(rate, 10 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(10 * MB, 10 * MB), Step::Move, "no claim keeps a download for minutes");
    assert_eq!(Download::begin().run(TRICKLE_RATE / PATIENCE - 1, MB), Step::Move, "no path is that slow");
}

#[test]
fn a_keeper_is_not_slow_because_other_downloads_take_its_share_of_the_publishers_path() {
    let mut download = Download::begin();
    download.end(Ending::Unanswered);
    assert_eq!(download.run(MB, 50 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(50 * MB, 50 * MB), Step::Move);
    download.choose();
    assert_eq!(download.run(MB / 3, 45 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(45 * MB, 45 * MB), Step::Stay);
    assert_eq!(download.run(MB / 5, 40 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(40 * MB, 40 * MB), Step::Move, "no claim holds it at a fifth of the rate");
    assert_eq!(download.choose(), Source::Publisher);
    assert_eq!(download.run(MB / 2, 35 * MB), Step::Ask(download.keeper), "the others may have moved meanwhile");
}

#[test]
fn an_outage_of_the_publisher_excuses_a_silent_keeper_but_no_liar() {
    for (ending, is_excused) in [(Ending::Silent, true), (Ending::Faulty, false)] {
        let mut download = Download::begin();
        assert_eq!(download.end(ending), Source::Listed);
        download.choice.record_outage(download.now);
        assert_eq!(download.choose(), Source::Listed);
        let step = download.choice.review(&download.offers, 50 * MB, download.now);
        assert_eq!(step == Step::Ask(download.keeper), is_excused);
    }
}

#[test]
fn a_download_returns_to_a_useful_copy_that_has_stalled_although_it_has_met_no_outage() {
    for was_useful in [true, false] {
        let mut download = Download::begin();
        if was_useful {
            assert_eq!(download.run(MB, 20 * MB), Step::Stay);
        }
        assert_eq!(download.run(0, 20 * MB), Step::Move);
        assert_eq!(download.choose(), Source::Publisher);
        assert_eq!(download.run(MB / 2, 15 * MB) == Step::Ask(download.keeper), was_useful);
    }

    let mut download = Download::begin();
    assert_eq!(download.run(MB / 10, 20 * MB), Step::Ask(download.keeper));
    assert_eq!(download.choice.record_answer(download.keeper, None, 20 * MB, download.now), Step::Move);
    assert_eq!(download.choose(), Source::Publisher);
    assert_eq!(download.run(MB / 2, 15 * MB), Step::Ask(download.keeper), "the keeper's job had ended");
}

#[test]
fn a_long_window_under_way_is_no_lag() {
    let mut download = Download::begin();
    assert_eq!(download.run(MB / 3, 20 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(19 * MB, 20 * MB), Step::Stay);
    assert_eq!(download.answer(18 * MB, 20 * MB), Step::Move);
}

#[test]
fn a_few_seconds_with_little_data_start_no_trial() {
    let mut download = Download::begin();
    for bytes in [MB / 10, MB] {
        download.choice.record_sample(Sample { bytes, waited: SAMPLE_TIME });
        assert_eq!(download.choice.review(&download.offers, 3 * MB, download.now), Step::Stay);
    }
}

#[test]
fn liars_cost_a_bounded_number_of_tries() {
    let mut download = Download::begin();
    assert_eq!(download.end(Ending::Faulty), Source::Listed);
    assert_eq!(download.run(MB, 100 * MB), Step::Stay);

    let mut download = Download::begin();
    for _ in 1..MAX_LETDOWNS {
        assert_eq!(download.end(Ending::Silent), Source::Listed);
        assert_eq!(download.run(MB, 100 * MB), Step::Ask(download.keeper));
        assert_eq!(download.answer(0, 100 * MB), Step::Move);
        download.choose();
    }
    assert_eq!(download.end(Ending::Silent), Source::Listed);
    assert_eq!(download.run(MB, 100 * MB), Step::Stay);

    let mut download = Download::begin();
    download.offers.keepers.extend(std::iter::repeat_with(PeerId::random).take(9));
    assert_eq!(download.end(Ending::Unanswered), Source::Growing(download.offers.keepers[1]));
    assert_eq!(download.end(Ending::Unanswered), Source::Listed);
}

#[test]
fn a_keeper_keeps_a_download_whose_useful_stream_breaks_or_falls_silent() {
    let mut download = Download::begin();
    for ending in [Ending::Broken, Ending::Silent].repeat(MAX_LETDOWNS as usize) {
        download.choice.record_sample(Sample { bytes: USEFUL_BYTES, waited: SAMPLE_TIME });
        assert_eq!(download.end(ending), Source::Growing(download.keeper));
    }
    assert_eq!(download.end(Ending::Silent), Source::Listed, "the last stream has brought nothing");
}

#[test]
fn a_download_leaves_a_slow_whole_copy_if_the_publisher_is_listed() {
    let mut download = Download::begin_at_whole_copy();
    download.offers.has_publisher = false;
    assert_eq!(download.run(MB / 20, 4 * MB), Step::Stay);
    download.offers.has_publisher = true;
    assert_eq!(download.run(MB / 20, 4 * MB), Step::Move);
    assert_eq!(download.choose(), Source::Publisher);
    assert_eq!(download.run(MB / 20, 3 * MB), Step::Ask(download.keeper), "the publisher is no faster");
}

#[test]
fn a_download_stays_with_its_keeper_while_a_relay_may_be_the_slow_part() {
    for begin in [Download::begin, Download::begin_at_whole_copy] {
        let mut download = begin();
        download.offers.slowest_relay = Some(MB / 4);
        assert_eq!(download.run(MB / 12, 4 * MB), Step::Stay);
        assert_ne!(download.run(MB / 25, 4 * MB), Step::Stay, "no relay is that slow");
        let mut download = begin();
        download.offers.slowest_relay = Some(1);
        let step = match download.run(MB / 12, 40 * MB) {
            Step::Ask(_) => download.answer(40 * MB, 40 * MB),
            step => step,
        };
        assert_eq!(step, Step::Move, "no claim keeps a download for minutes");
    }
}

#[test]
fn a_download_waits_for_a_keeper_that_has_restarted() {
    let rate = MB / 10;
    let mut download = Download::begin();
    download.end(Ending::Refused);
    assert_eq!(download.run(rate, 6 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(6 * MB + 20 * rate, 6 * MB), Step::Move);
    assert_eq!(download.choice.choose_catch_up_time(6 * MB), Duration::from_secs(20));
}

#[test]
fn a_faulty_copy_is_left_out_but_gets_a_few_more_tries() {
    let mut download = Download::begin_at_whole_copy();
    for may_retry in [true, true, true, false] {
        download.choice.record_end(Ending::Faulty, download.now);
        assert!(download.choice.expects_publisher(download.now) && !download.choice.take_copy_retry(download.now));
        download.now += PUBLISHER_RETURNS_WITHIN;
        assert!(!download.choice.expects_publisher(download.now));
        assert_eq!(download.choice.take_copy_retry(download.now), may_retry);
        download.open_whole_copy();
    }
    let create_row = |key: u8, is_whole: Option<bool>| {
        let holder = is_whole.map(|is_whole| Holder { keeper: download.keeper, is_whole });
        (Row { key: [key; 32], holder }, key)
    };
    let rows =
        vec![create_row(1, Some(true)), create_row(2, Some(false)), create_row(3, None), create_row(4, Some(true))];
    assert_eq!(download.choice.choose_rows(rows), [4, 3, 2]);
}
