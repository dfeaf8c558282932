# The files of the template `code-interpreter-v1`. build.py builds it, and adds the command that starts the server.
FROM python:3.15
ENV PIP_DISABLE_PIP_VERSION_CHECK=1
COPY requirements.txt /opt/code-interpreter/
RUN pip install --no-cache-dir --requirement /opt/code-interpreter/requirements.txt
# Longshore creates this account here, and lets it change the packages in /usr/local.
USER user
WORKDIR /home/user
# Builds matplotlib's font cache, which would otherwise delay the first plot in every sandbox.
RUN python -c 'import matplotlib.pyplot'
COPY *.py /opt/code-interpreter/
