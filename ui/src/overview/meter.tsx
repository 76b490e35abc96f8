// A bar for usage against a limit.

export function Meter({ share, isNear, isFull, label }: { share: number; isNear: boolean; isFull: boolean; label: string }) {
  const percent = Math.min(100, 100 * share);
  return (
    <span class={`meter ${isFull ? 'red' : isNear ? 'amber' : 'green'}`} role="meter" aria-label={label} aria-valuenow={Math.floor(percent)}>
      <span style={{ width: `${percent}%` }} />
    </span>
  );
}
