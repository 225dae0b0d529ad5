import { heading } from "./widgets.js";

export const evaluatePage = () => heading("Evaluate");
export const saveAsCase = async (runs) => runs;
