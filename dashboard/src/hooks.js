// Asking the server from a component.

import { useEffect, useRef, useState } from "preact/hooks";

/**
 * What `load` returns, which is given its last result; again after each pause, if there is one, and when `version`
 * changes. A component that is to load something else gets another `key`.
 */
export function useLoaded(load, pauseMs, version) {
  const [state, setState] = useState({});
  const latest = useRef();
  latest.current = load;
  useEffect(() => {
    let [data, timer, isShown] = [undefined, undefined, true];
    async function look() {
      if (data === undefined || !document.hidden) {
        try {
          data = await latest.current(data);
          if (isShown) setState({ data });
        } catch (error) {
          if (isShown) setState({ data, error });
        }
      }
      if (pauseMs && isShown) timer = setTimeout(look, pauseMs);
    }
    look();
    return () => {
      isShown = false;
      clearTimeout(timer);
    };
  }, [pauseMs, version]);
  return state;
}

/**
 * Rows that come in pages. `load(cursor, rows)` returns all rows so far, and `next`, the cursor of the next page if there
 * is one. When one of `inputs` changes, the first page is loaded again.
 */
export function usePages(load, inputs = []) {
  const [page, setPage] = useState({ rows: [], isLoading: true });
  const requests = useRef(0);
  function request(cursor, rows) {
    const number = ++requests.current;
    const show = (result) => number === requests.current && setPage(result);
    setPage((last) => ({ ...last, isLoading: true }));
    load(cursor, rows).then(show, (error) => show({ ...page, rows, next: cursor, isLoading: false, error }));
  }
  useEffect(() => request(undefined, []), inputs);
  return { ...page, more: () => request(page.next, page.rows) };
}
