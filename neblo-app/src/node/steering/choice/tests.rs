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
        let offers = Offers { has_publisher: true, holders: Vec::new(), keepers: vec![keeper] };
        let mut download = Self { choice: SourceChoice::default(), offers, keeper, now: Clock::system().now() };
        assert_eq!(download.choose(), Source::Growing(keeper));
        download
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
        self.choice.record_sample(Sample { bytes: rate * SAMPLE_TIME.as_secs(), waited: SAMPLE_TIME });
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
    download.choice.record_listed(download.offers.holders.first().copied());
    assert_eq!(download.run(1, 100 * MB), Step::Stay);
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
    assert_eq!(download.answer(60 * MB, 50 * MB), Step::Stay);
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
    assert_eq!(download.run(MB, 900 * MB), Step::Move);
    assert_eq!(download.choose(), Source::Publisher);
    assert_eq!(download.run(2 * MB, 800 * MB), Step::Stay);
    assert_eq!(download.run(MB, 700 * MB), Step::Ask(download.keeper));
    assert_eq!(download.answer(0, 700 * MB), Step::Move);
    download.choose();
    assert_eq!(download.run(MB, 600 * MB), Step::Stay);
    assert_eq!(download.run(MB / 2, 500 * MB), Step::Move);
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

    assert_eq!(Download::begin().run(rate, 10 * MB), Step::Move, "no claim keeps a download for minutes");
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
