import { createRoot } from 'react-dom/client';
import './styles/tokens.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/components.css';
import './styles/frame.css';
import { App } from './frame/App';
import { adoptAlertmanagerLink } from './lib/links';

adoptAlertmanagerLink();
createRoot(document.body.appendChild(document.createElement('div'))).render(<App />);
