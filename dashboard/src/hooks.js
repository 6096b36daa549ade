// Asking the server from a component.

import { useEffect, useRef, useState } from "preact/hooks";

/**
 * What `load` returns, which is given its last result; again after each pause, if there is one. A component that is to
 * load something else gets another `key`.
 */
export function useLoaded(load, pauseMs) {
  const [state, setState] = useState({});
  const first = useRef(load);
  useEffect(() => {
    let [data, timer, isShown] = [undefined, undefined, true];
    async function look() {
      if (data === undefined || !document.hidden) {
        try {
          data = await first.current(data);
          setState({ data });
        } catch (error) {
          setState({ data, error });
        }
      }
      if (pauseMs && isShown) timer = setTimeout(look, pauseMs);
    }
    look();
    return () => {
      isShown = false;
      clearTimeout(timer);
    };
  }, [pauseMs]);
  return state;
}

/** Rows that come in pages. `load(cursor, rows)` returns all rows so far, and `next`, the cursor of the next page if there is one. */
export function usePages(load) {
  const [page, setPage] = useState({ rows: [], isLoading: true });
  const more = () => {
    setPage({ ...page, isLoading: true });
    load(page.next, page.rows).then(setPage, (error) => setPage({ ...page, isLoading: false, error }));
  };
  const first = useRef(more);
  useEffect(() => first.current(), []);
  return { ...page, more };
}
