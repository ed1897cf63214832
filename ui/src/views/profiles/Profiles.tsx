import { Page } from '../../components/Page';

export default function Profiles() {
  return <Page title="Profiles" />;
}
