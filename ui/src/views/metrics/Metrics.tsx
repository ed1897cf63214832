import { Page } from '../../components/Page';

export default function Metrics() {
  return <Page title="Metrics" />;
}
