import { heading } from "./widgets.js";

export const costPage = () => heading("Cost");
