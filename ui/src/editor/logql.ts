import type { LanguageSupport } from './languages';

const support: LanguageSupport = () => [];

export default support;
