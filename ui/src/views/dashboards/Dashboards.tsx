import { useRoute } from '../../lib/router';
import { DashboardPage } from './DashboardPage';
import './dashboards.css';
import { List } from './List';

export default function Dashboards() {
  const [uid] = useRoute().path;
  return uid ? <DashboardPage key={uid} uid={uid} /> : <List />;
}
