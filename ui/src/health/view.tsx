// The banner with the cluster's health, and the list of problems below it.

import { isConnected, model, samples } from '../cluster/feed';
import { counted } from '../format';
import { tenantProblems } from '../overview/tenants';
import { type Problem, problemsOf } from './problems';
import { summarize } from './summary';

const RUNBOOKS = 'https://github.com/kuberaft/kuberaft/blob/main/docs/runbooks';

/** Without `listsProblems`, the banner links to the overview instead. */
export function Health({ listsProblems }: { listsProblems: boolean }) {
  const summary = summarize(model.value, isConnected.value);
  const problems = isConnected.value ? [...problemsOf(model.value, samples.value), ...tenantProblems()] : [];
  const { tone, headline } = summary.tone === 'good' && problems.length > 0 ? { tone: 'careful', headline: 'Needs attention' } : summary;
  const listed = listsProblems ? problems : [];
  return (
    <>
      <div class={`banner ${tone}`}>
        <p class="sentence" role="status"><strong>{headline}</strong> <span>{summary.text}</span></p>
        {!listsProblems && problems.length > 0 && <a href="#overview">{counted(problems.length, 'problem')}</a>}
      </div>
      {listed.length > 0 && (
        <section class="problems" aria-labelledby="problems">
          <h2 id="problems">What is wrong</h2>
          <ul>{listed.map((problem) => <ProblemItem key={problem.id} problem={problem} />)}</ul>
        </section>
      )}
    </>
  );
}

function ProblemItem({ problem: { title, advice, detail, runbook } }: { problem: Problem }) {
  return (
    <li>
      <p><strong>{title}.</strong> {advice} {runbook && <a href={`${RUNBOOKS}/${runbook}.md`} rel="noreferrer">Runbook</a>}</p>
      {detail && <details><summary>Details</summary><code>{detail}</code></details>}
    </li>
  );
}
