import { Page } from '../../components/Page';

export default function Changes() {
  return <Page title="Changes" />;
}
