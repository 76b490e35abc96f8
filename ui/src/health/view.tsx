// The banner with the cluster's health, and the findings below it.

import type { Finding } from '../api';
import { counted } from '../format';
import { health, problems } from './findings';

/** Without `listsFindings`, the banner names the worst problem and links to the overview. */
export function Health({ listsFindings }: { listsFindings: boolean }) {
  const { severity, headline, summary, findings } = health.value;
  const [worst, ...others] = problems.value;
  const advice = findings.filter((finding) => finding.severity === 'advice');
  return (
    <>
      <div class={`banner ${severity === null ? 'good' : severity === 'critical' ? 'bad' : 'careful'}`}>
        <p class="sentence" role="status"><strong>{headline}</strong> <span>{summary}</span></p>
        {!listsFindings && worst && <a href="#overview">{worst.summary}{others.length > 0 && ` (${counted(others.length, 'more problem')})`}</a>}
      </div>
      {listsFindings && worst && (
        <section class="problems" aria-labelledby="problems">
          <h2 id="problems">What is wrong</h2>
          <Findings findings={problems.value} />
        </section>
      )}
      {listsFindings && advice.length > 0 && (
        <details class="advice">
          <summary class="soft">{`${counted(advice.length, 'suggestion')} for production`}</summary>
          <Findings findings={advice} />
        </details>
      )}
    </>
  );
}

function Findings({ findings }: { findings: Finding[] }) {
  return (
    <ul class="findings">
      {findings.map(({ code, subject, summary, advice, detail, runbook }) => (
        <li key={`${code} ${subject}`}>
          <p><strong>{summary}</strong> {advice} {runbook && <a href={runbook} rel="noreferrer">Runbook</a>}</p>
          {detail && <details><summary>Details</summary><code>{detail}</code></details>}
        </li>
      ))}
    </ul>
  );
}
