// A bar for usage against a limit.

export function Meter({ share, warnsAt, label }: { share: number; warnsAt: number; label: string }) {
  const percent = Math.min(100, 100 * share);
  return (
    <span class={`meter ${share >= 1 ? 'red' : share >= warnsAt ? 'amber' : 'green'}`} role="meter" aria-label={label} aria-valuenow={Math.floor(percent)}>
      <span style={{ width: `${percent}%` }} />
    </span>
  );
}
