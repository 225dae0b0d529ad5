import { heading } from "./widgets.js";

export const workersPage = () => heading("Workers");
