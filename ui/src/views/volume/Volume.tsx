// What is stored, who sends what, what nobody reads, and what a rule would remove.

import { Page } from '../../components/Page';
import { Metrics } from './Metrics';
import { Preview } from './Preview';
import { Senders } from './Senders';
import { Totals } from './Totals';

export default function Volume() {
  return (
    <Page title="Volume">
      <Totals />
      <Senders />
      <Metrics />
      <Preview />
    </Page>
  );
}
