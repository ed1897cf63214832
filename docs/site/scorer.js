// Ranks search results. Sphinx lists equal scores by title, which would put the numbered decision records first.
var Scorer = {
  score: ([page, , anchor, , score]) => {
    const isForContributors = /^(docs\/internals\/|load-tests\/|ARCHITECTURE|CONTRIBUTING)/.test(page);
    // A matching heading comes before the top of its page.
    return (isForContributors ? score / 4 : score) + (anchor ? 1 : 0);
  },
  // Sphinx's default weights, which a scorer must repeat.
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
